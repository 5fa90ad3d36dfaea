package poller

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestAStreamIsReportedAsFullUntilItTakesARowItself(t *testing.T) {
	full := &fullStreams{health: health.NewHealth(0), forget: time.Hour, refused: map[outboxStream]time.Time{}}
	for i, step := range []struct {
		outbox         string
		stored         int
		full, reported bool
	}{{"a", 0, true, true}, {"b", 1, false, true}, {"a", 0, false, true}, {"b", 0, true, true}, {"a", 1, false, true}, {"b", 1, false, false}} {
		outbox := &source.Outbox{Table: &event.Table{Name: step.outbox}, StreamName: step.outbox}
		full.record(outbox, step.stored, step.full)
		if got := full.health.Reported(health.ProblemPublish); got != step.reported || full.any() != got {
			t.Errorf("step %d: reported is %t", i, got)
		}
	}
}

func TestAnUncountedBacklogAgesFromTheFirstBatchThatLeftRows(t *testing.T) {
	for name, leave := range map[string]func(*batch){
		"unread":      func(b *batch) { b.more = true },
		"not stored":  func(b *batch) { b.rows[1].finished = false },
		"no consumer": func(b *batch) { b.unkept = map[int64]unkeptRow{1: {}} },
	} {
		synctest.Test(t, func(t *testing.T) {
			p, b := batchOf(&row{finished: true}, &row{finished: true})
			b.progress = &progress{}
			leave(b)

			for range 2 {
				b.noteProgress()
				<-time.After(time.Minute)
			}

			if got := b.timeBehind(p.parked); got != 120 {
				t.Errorf("%s: the backlog is %v s old, want 120", name, got)
			}
		})
	}
}

func TestASuccessfulTryDoesNotEndAFinalSetback(t *testing.T) {
	all := &setbacks{health: health.NewHealth(0), log: slog.New(slog.DiscardHandler), byTable: map[string]setback{}}
	for name, final := range map[string]bool{"refused": true, "altered": false} {
		all.fail(name, errors.New("no mark"), final)
		all.end(name)
		if _, has := all.byTable[name]; has != final {
			t.Errorf("%s: the setback remains: %v", name, has)
		}
	}
}
