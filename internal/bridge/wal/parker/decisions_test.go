package parker

import (
	"errors"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestWhenARowMovesToTheQueueOfItsAggregate(t *testing.T) {
	table := &parkedQueue{table: true}
	aggregate := &parkedQueue{}
	for name, c := range map[string]struct {
		in, own                     *parkedQueue
		marker, unpublishable, want bool
	}{
		"a sound row of a table is published":                {in: table},
		"a faulty row stops holding up its table":            {in: table, unpublishable: true, want: true},
		"a sound row joins the parked rows of its aggregate": {in: table, own: aggregate, want: true},
		"a faulty row stays in the queue of its aggregate":   {in: aggregate, own: aggregate, unpublishable: true},
		"a marker stays in the queue of its table":           {in: table, marker: true, unpublishable: true},
		"a row stays behind one that has failed":             {in: &parkedQueue{table: true, blocked: true}, own: aggregate},
	} {
		kept := parkedRow{Row: &parking.Row{Marker: c.marker}, queue: c.in}
		if got := kept.mustRegroup(c.own, c.unpublishable); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// After a failover or a restore, another row may have the position of a parked one.
func TestOnlyTheSameRowCountsAsParked(t *testing.T) {
	at := event.Position{Timeline: 1, Commit: 100}
	s := &Parker{rows: map[string]*parkedRow{at.String(): {Row: &parking.Row{Key: "7"}}}, resentUpTo: at}
	for key, want := range map[string]bool{"7": true, "8": false} {
		r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{Name: "public.outbox"}}}
		r.Pub.Position = at
		r.Event.Key = []byte(key)
		if got := s.IsParked(r); got != want {
			t.Errorf("row %s counts as parked: %v", key, got)
		}
	}
}

func TestWhenARowWaitsForTheQueueOfItsTable(t *testing.T) {
	queueOf := func(number uint64) []*parkedRow { return []*parkedRow{{Row: &parking.Row{Queue: number}}} }
	for name, c := range map[string]struct {
		table *parkedQueue
		want  bool
	}{
		"an earlier row is leaving": {&parkedQueue{rows: queueOf(4), releasing: true}, true},
		"a later row is leaving":    {&parkedQueue{rows: queueOf(6), releasing: true}, false},
		"an earlier row stays":      {&parkedQueue{rows: queueOf(4)}, false},
	} {
		s := &Parker{queues: map[string]*parkedQueue{"table": c.table}}
		if got := s.awaitsRegroup(&parkedQueue{outbox: &source.Outbox{TableQueueKey: "table"}, rows: queueOf(5)}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAnEntryRecordsWhetherTheDepartureOfItsRowIsStored(t *testing.T) {
	s := &Parker{res: &instance.Resources{Config: &config.Config{}}}
	for _, begun := range []bool{false, true} {
		r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{}}, Unpublishable: &slot.TooLargeError{}}
		r.Pub.First, r.Pub.Begun = &event.Message{}, begun
		if got := s.describe(r, &parkedQueue{}).HasLeft; got != begun {
			t.Errorf("got %v, want %v", got, begun)
		}
	}
}

func TestAWaitingRowJoinsItsAggregateWhenTheQueueOfItsTableEnds(t *testing.T) {
	r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{Name: "public.outbox"}}}
	r.Pub.Aggregate = []byte("a")
	own, table := &parkedQueue{releasing: true}, &parkedQueue{key: "table", table: true, waiting: []*inflight.Row{r}}
	s := &Parker{queues: map[string]*parkedQueue{"table": table, queueKey(r): own}}
	s.advanceQueue(table, time.Now())
	if len(own.waiting) != 1 {
		t.Error("the row does not wait behind the parked rows of its aggregate")
	}
}

func TestARowWithoutAKeyIsRecognizedByItsPosition(t *testing.T) {
	at := event.Position{Timeline: 1, Commit: 100}
	for parked, sent := range map[string][]byte{"": []byte("7"), "7": nil} {
		s := &Parker{rows: map[string]*parkedRow{at.String(): {Row: &parking.Row{Key: parked}}}, resentUpTo: at}
		r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{}}}
		r.Pub.Position, r.Event.Key = at, sent
		if !s.IsParked(r) {
			t.Errorf("the row was parked with the key %q, and is not recognized with %q", parked, sent)
		}
	}
}

func TestAnEntryRemembersThatItsRowMayBeOvertaken(t *testing.T) {
	s := &Parker{res: &instance.Resources{Config: &config.Config{}}}
	for _, c := range []struct {
		requested  bool
		late, want string
	}{{false, "", event.LateParked}, {false, event.LateRepair, event.LateRepair}, {true, event.LateReplay, event.LateReplay}} {
		r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{}}, Unpublishable: &slot.TooLargeError{}}
		r.Pub.OutOfOrder, r.Event.Late = c.requested, c.late
		if got := s.describe(r, &parkedQueue{}).Late; got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestOnlyTheRetryOfAChangeExtendsToTheLaterChangesOfItsRow(t *testing.T) {
	table := &source.Outbox{Changes: &config.Table{}}
	for name, c := range map[string]struct {
		queue  parkedQueue
		action parking.Action
		want   bool
	}{
		"a retry":         {parkedQueue{outbox: table}, parking.Retry, true},
		"a discard":       {parkedQueue{outbox: table}, parking.Discard, false},
		"in an outbox":    {parkedQueue{outbox: &source.Outbox{}}, parking.Retry, false},
		"behind a marker": {parkedQueue{outbox: table, table: true}, parking.Retry, false},
	} {
		earlier, last := &parkedRow{}, &parkedRow{}
		c.queue.rows = []*parkedRow{earlier, {request: &activeRequest{Request: parking.Request{Action: c.action}}}, {}, last}
		c.queue.extendRetry()
		if earlier.isRequested() || last.isRequested() != c.want {
			t.Errorf("%s: an earlier row is retried: %v, and a later one: %v", name, earlier.isRequested(), last.isRequested())
		}

		last.tooLarge = true
		new(Parker).recordResult(last, "it has failed")
		if last.isRequested() || last.tooLarge {
			t.Errorf("%s: the retry outlasts its result", name)
		}
	}
}

func TestARequestedRowThatIsParkedIsRefusedOnce(t *testing.T) {
	request := &activeRequest{Answer: parking.Answer{Refused: map[int]string{}}, open: 5}
	waiting := &inflight.Row{Owner: &requestedRow{request, 7}}
	faulty := &inflight.Row{Owner: &requestedRow{request, 8}, Unpublishable: errors.New("too large")}
	for _, r := range []*inflight.Row{waiting, faulty, waiting} {
		new(Parker).refuseRequested(r, time.Now())
	}
	if request.open != 3 || !maps.Equal(request.Refused, map[int]string{7: parking.RefusedBehindParked, 8: "too large"}) {
		t.Errorf("%d of 5 rows are open, and these are refused: %v", request.open, request.Refused)
	}
}

func TestARequestToPublishWaitsForTheCheckpointAndForTheRequestBefore(t *testing.T) {
	s := newParker(&pipeline.Session{Log: slog.New(slog.DiscardHandler)})
	request := &parking.Request{Action: parking.Publish, After: "0/1"}
	began := s.begin(&parking.Received{Request: request, Answer: parking.Answer{Finished: 3}}, time.Now())
	if !began || s.mayPublish(s.publishing) || s.publishing.Finished != 3 {
		t.Errorf("want a request that waits, and then continues after 3 rows: %+v", s.publishing)
	}

	began = s.begin(&parking.Received{Request: request}, time.Now())
	if began {
		t.Error("a second request replaces the first")
	}
}

func TestOnlyARepairWaitsForAReplayOrAnInitialCopy(t *testing.T) {
	repair := &parking.Request{Action: parking.Publish, After: "0/1"}
	redelivery := &parking.Request{Action: parking.Publish, After: "0/1", Run: "monday"}
	for _, phase := range []string{"", pipeline.PhaseReplay, pipeline.PhaseInitial} {
		saved := publish.Checkpoint{Phase: phase, Confirmable: 1}
		if isDue(repair, saved) != (phase == "") || !isDue(redelivery, saved) {
			t.Errorf("in phase %q, a repair is due: %t, and a redelivery: %t", phase, isDue(repair, saved), isDue(redelivery, saved))
		}
	}
}
