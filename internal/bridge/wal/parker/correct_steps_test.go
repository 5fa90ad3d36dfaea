package parker

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestACorrectionWaitsForWhatTheSlotSaysOfItsKey(t *testing.T) {
	t.Parallel()
	g := newRig(t, testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t))
	g.take(g.row(g.outbox, "a", 2, errors.New("too large")))
	if err := g.checkCorrected(&fetched{kept: g.kept(2), correctedAt: 1}); !errors.Is(err, errSlotIsBehind) {
		t.Errorf("before the slot has got there: %v", err)
	}

	for n, want := range []error{nil, nil, bucket.ErrReused} { // an earlier insert, the row itself, and a later one
		same := g.row(g.outbox, "b", n+1, nil)
		same.Event.Key = []byte("2")
		g.Arrived(same, time.Now())
		if err := g.checkCorrected(&fetched{kept: g.kept(2)}); !errors.Is(err, want) {
			t.Errorf("after an insert at position %d: got %v, want %v", n+1, err, want)
		}
	}
}

func TestACorrectedRowTakesItsPlaceByItsPosition(t *testing.T) {
	t.Parallel()
	g := newRig(t, testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t))
	tooLarge := errors.New("too large")
	g.take(g.row(g.outbox, "a", 2, tooLarge))
	g.take(g.row(g.outbox, "b", 1, tooLarge)) // the bucket stores it later
	request := g.ask(parking.Retry, 2)
	g.takeBatch(time.Now())
	g.kept(2).corrected = true
	moved := g.reread(g.row(g.outbox, "b", 2, nil))
	moved.Event.Late = event.LateRepair
	g.take(moved)
	if why := g.answerTo(request).Refused[0]; !strings.Contains(why, "waits behind") {
		t.Errorf("refused: %q", why)
	}

	g.restart(pipeline.ModeResume)
	if first := g.kept(2).queue.rows[0]; first != g.kept(1) {
		t.Errorf("after a restart, row %s is first", first.ID)
	}
}

func TestNoRowIsSentBeforeTheBucketHasTheNewAggregateOfACorrectedOne(t *testing.T) {
	t.Parallel()
	g := newRig(t, testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t))
	g.take(g.row(g.outbox, "a", 1, errors.New("too large")), g.row(g.outbox, "a", 2, nil))
	g.ask(parking.Retry, 1)
	g.takeBatch(time.Now())
	g.kept(1).corrected = true
	g.take(g.reread(g.row(g.outbox, "b", 1, nil)), g.reread(g.row(g.outbox, "a", 2, nil)))
	g.want("parked 1, waiting 2", "")

	g.takeBatch(time.Now())
	g.take(g.reread(g.row(g.outbox, "b", 1, nil)), g.reread(g.row(g.outbox, "a", 2, nil)))
	g.want("parked 1, waiting 2", "1 2")
}
