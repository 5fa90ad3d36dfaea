package parker

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

var errPoison = errors.New("it is poison")

// These cases need an order of events that a running bridge rarely has. They share their servers.
func TestStepByStep(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t)
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for name, run := range map[string]func(*rig){
		"a requested row is parked like any other":         requestedRowIsParked,
		"a row is in its queue only once":                  rowIsQueuedOnce,
		"a change without all its values is incomplete":    incompleteChangeIsMarked,
		"a marker in memory waits for other aggregates":    markerInMemoryWaits,
		"a row that its stream has is released":            storedRowIsReleased,
		"a row behind a failed marker stays waiting":       rowBehindFailedMarker,
		"excluded rows are discarded":                      excludedRowsAreDiscarded,
		"a replay does not trust the state released":       replayDistrustsReleased,
		"rows outlive the configuration of their table":    rowsOfUnconfiguredTable,
		"a removed entry ends the session":                 removedEntryIsALoss,
		"an error of PostgreSQL is not the fault of a row": failedReadIsRepeated,
		"only discarded rows are forgotten":                onlyDiscardedAreForgotten,
		"the bucket is not swept without a connection":     sweepsWait,
		"a request to publish goes on in batches":          requestGoesOnInBatches,
		"a request that has to wait is not passed over":    waitingRequestIsKept,
		"a snapshot of an unknown table is refused":        snapshotIsRefused,
		"a repair publishes only the row with its key":     repairReadsItsRow,
	} {
		t.Run(name, func(t *testing.T) { run(newRig(t, url, server)) })
	}
}

func requestedRowIsParked(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison), g.row(g.outbox, "a", 2, nil), g.row(g.outbox, "b", 3, nil))
	g.want("parked 1, waiting 2", "3")
}

func rowIsQueuedOnce(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison))
	g.take(g.row(g.outbox, "a", 1, nil))
	g.want("parked 1", "")

	g.ask(parking.Discard, 1)
	g.want("discarded 1", "")
	g.take(g.row(g.outbox, "a", 1, errPoison)) // a command asks for the discarded row
	g.want("parked 1", "")
}

// A retry would otherwise publish the change with values missing or altered.
func incompleteChangeIsMarked(g *rig) {
	for why, want := range map[error]bool{&changes.TooLargeError{}: true, &stray.Error{}: true, errPoison: false} {
		entry := g.describe(g.row(g.piers, "a", 1, why), &parkedQueue{})
		if got := entry.Content.Incomplete(); (got != "") != want {
			g.t.Errorf("after %T, the entry is incomplete because of %q", why, got)
		}
	}
}

func (g *rig) truncation(n int, why error) *inflight.Row {
	r := g.row(g.piers, "table", n, why)
	r.Event.EventType = []byte(changes.Truncated)
	return r
}

// A change fails behind the first truncation, and moves to its aggregate. The second truncation has arrived meanwhile.
func markerInMemoryWaits(g *rig) {
	g.take(g.truncation(1, errPoison), g.row(g.piers, "a", 2, nil))
	g.ask(parking.Discard, 1)
	g.takeBatch(time.Now())
	g.take(g.truncation(3, nil))
	g.take(g.reread(g.row(g.piers, "a", 2, errPoison)))
	g.want("discarded 1, parked 2, waiting 3", "")
}

// The message of row 1 was stored under an earlier configuration, which could publish the row.
func storedRowIsReleased(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison))
	g.retryAndFindRow1()
	if g.count != 0 || len(g.queues) != 0 {
		g.t.Errorf("%d rows are still unresolved", g.count)
	}
	g.want("released 1", "")
}

// retryAndFindRow1 retries row 1, and finds it in its stream.
func (g *rig) retryAndFindRow1() {
	g.ask(parking.Retry, 1)
	g.takeBatch(time.Now())
	r := g.reread(g.row(g.outbox, "a", 1, errPoison))
	r.Pub.Done = true
	g.take(r)
}

// If the change became parked, it would need a retry of its own although it was never tried in its turn.
func rowBehindFailedMarker(g *rig) {
	g.take(g.truncation(1, errPoison), g.row(g.piers, "a", 2, nil))
	g.setBusy(g.kept(2))
	g.kept(2).queue.blocked = true
	g.take(g.reread(g.row(g.piers, "a", 2, errPoison)))
	g.want("parked 1, waiting 2", "")
}

func excludedRowsAreDiscarded(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison), g.row(g.outbox, "a", 2, nil))
	retry := g.ask(parking.Retry, 1)
	batch := g.takeBatch(time.Now())
	for _, item := range batch {
		item.err = bucket.ErrExcluded
	}
	g.must(g.release(batch, nil, time.Now()))
	g.want("discarded 1, discarded 2", "")
	if answer := g.answerTo(retry); answer.Refused[0] != bucket.ErrExcluded.Error() {
		g.t.Errorf("the retry is answered with %+v", answer)
	}
}

func replayDistrustsReleased(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison))
	g.retryAndFindRow1()
	for mode, want := range map[pipeline.StartMode]bool{pipeline.ModeResume: true, pipeline.ModeReplay: false} {
		g.restart(mode)
		if got := g.IsParked(g.row(g.outbox, "a", 1, nil)); got != want {
			g.t.Errorf("in mode %d, the released row is skipped: %t", mode, got)
		}
	}
}

func rowsOfUnconfiguredTable(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison), g.row(g.outbox, "b", 2, errPoison))
	g.retryAndFindRow1()
	g.res.Source.Outboxes = nil
	g.restart(pipeline.ModeResume)

	retry := g.ask(parking.Retry, 2)
	batch := g.takeBatch(time.Now())
	g.must(g.release(batch, fetcher{g.res}.fetch(g.t.Context(), batch), time.Now()))
	g.want("released 1, parked 2", "")
	if answer := g.answerTo(retry); !strings.Contains(answer.Refused[0], "is not configured") {
		g.t.Errorf("the retry is answered with %+v", answer)
	}

	g.ask(parking.Discard, 2)
	g.want("released 1, discarded 2", "")
}

func removedEntryIsALoss(g *rig) {
	gone := &parkedRow{Row: &parking.Row{Source: g.res.Config.Source.Name, Name: "gone"}, queue: &parkedQueue{}}
	batch := []*fetched{{kept: gone}}
	err := g.release(batch, fetcher{g.res}.fetch(g.t.Context(), batch), time.Now())
	if _, isLoss := errors.AsType[*publish.LostError](err); !isLoss {
		g.t.Errorf("got %v", err)
	}
}

// The entry has no values, so the retry needs the row's table.
func failedReadIsRepeated(g *rig) {
	g.take(g.row(g.outbox, "a", 1, &slot.TooLargeError{}))
	g.ask(parking.Retry, 1)
	g.res.Source.Slot.URL = testkit.SharedPostgres(g.t).URL("no_such_database")
	batch := g.takeBatch(time.Now())
	if err := (fetcher{g.res}).fetch(g.t.Context(), batch); err == nil {
		g.t.Fatalf("the batch has not failed, and the row has the error %v", batch[0].err)
	}

	g.must(g.release(batch, context.DeadlineExceeded, time.Now()))
	if len(g.takeBatch(time.Now())) != 1 {
		g.t.Error("the row is not read again")
	}
}

// While the entries were being removed, a command has published rows 2 and 3 again. Both were parked, and row 3 is being discarded.
func onlyDiscardedAreForgotten(g *rig) {
	g.take(g.row(g.outbox, "a", 1, errPoison), g.row(g.outbox, "b", 2, errPoison), g.row(g.outbox, "c", 3, errPoison))
	g.ask(parking.Discard, 1)
	g.resolve(g.kept(3), parking.Discarded, time.Now())
	refs := []parking.Ref{g.kept(1).Ref(), g.kept(2).Ref(), g.kept(3).Ref(), {Name: "forgotten before"}}
	g.beginForget(&activeRequest{Request: parking.Request{Rows: refs}}, time.Now())
	g.finishForget(g.forgets[0], nil, nil, time.Now())
	for n, want := range map[int]bool{1: false, 2: true, 3: true} {
		if got := g.kept(n) != nil; got != want {
			g.t.Errorf("row %d is still known: %t", n, got)
		}
	}
}

func sweepsWait(g *rig) {
	now := time.Now()
	g.beginForget(&activeRequest{}, now)
	g.finishForget(g.forgets[0], nil, context.DeadlineExceeded, now)
	g.startForget(now)
	if g.jobs != 0 {
		g.t.Fatal("a failed request to forget rows is repeated without a pause")
	}

	now = now.Add(time.Minute)
	g.res.Link.Lost(nil)
	g.startForget(now)
	g.startRefresh(now)
	if g.jobs != 0 {
		g.t.Fatal("entries are removed without a connection")
	}

	g.res.Link.Back()
	g.startForget(now)
	if g.jobs != 1 {
		g.t.Error("the request is not repeated")
	}
}

// An earlier session has refused the first of four rows.
func requestGoesOnInBatches(g *rig) {
	now := time.Now()
	request := &parking.Request{Action: parking.Publish, Keys: []string{"1", "2", "3", "4"}}
	g.begin(&parking.Received{Revision: 1, Request: request, Answer: parking.Answer{Finished: 1, Refused: map[int]string{0: "gone 1"}}}, now)
	a := g.publishing
	wantReads := func(want int, when string) {
		g.t.Helper()
		if g.publishNext(now); g.jobs != want {
			g.t.Fatalf("%s, %d reads have begun, want %d", when, g.jobs, want)
		}
	}
	hasRead := func(refusal string) { a.reading, a.ahead = false, &readAhead{[]*inflight.Row{nil}, []string{refusal}} }

	g.readAgainLater(a, context.DeadlineExceeded, now)
	wantReads(0, "just after a failed read")
	now = now.Add(time.Minute)
	wantReads(1, "after the pause")
	hasRead("gone 2")
	wantReads(2, "while the first batch is published")
	hasRead("gone 3")
	wantReads(2, "while the second batch waits for its turn")

	if answer := g.answerTo(1); answer.Done || answer.Finished != 2 {
		g.t.Errorf("the first batch is answered with %+v", answer)
	}
	wantReads(3, "while the second batch is published")
	hasRead("gone 4")
	g.settle()
	wantReads(3, "while the last batch is published")
	answer := g.answerTo(1)
	if !answer.Done || !maps.Equal(answer.Refused, map[int]string{0: "gone 1", 1: "gone 2", 2: "gone 3", 3: "gone 4"}) || g.publishing != nil {
		g.t.Errorf("the request is answered with %+v", answer)
	}
}

func waitingRequestIsKept(g *rig) {
	asked, err := parking.Publishing(g.t.Context(), g.res.Conn, g.res.Config.Source.Name)
	g.must(err)
	g.must(asked.Next(g.t.Context(), parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: []string{"1"}}))

	g.publishing = &activeRequest{}
	g.must(g.resumeRequests(g.t.Context()))
	g.publishing = nil
	g.must(g.resumeRequests(g.t.Context()))
	if g.publishing == nil {
		g.t.Error("the request does not begin after the one before it")
	}
}

func snapshotIsRefused(g *rig) {
	g.begin(&parking.Received{Revision: 1, Request: &parking.Request{Action: parking.Copy, Table: "public.other"}}, time.Now())
	if answer := g.answerTo(1); !answer.Done || answer.Refused[0] != pipeline.NoSuchTable {
		g.t.Errorf("got %+v", answer)
	}
}

func repairReadsItsRow(g *rig) {
	ctx, url := g.t.Context(), g.res.Source.Slot.URL
	testkit.Exec(g.t, url, `CREATE TABLE piers (id numeric PRIMARY KEY, name text);
		INSERT INTO piers VALUES (1, 'north'), (2.00, 'south'), (3, repeat('x', 5000))`)
	g.must(g.res.Source.DescribeTables(ctx, testkit.Connect(g.t, url)))
	sql := g.res.Source.LazySQL("test")
	defer sql.Close(ctx)
	read := func(o *source.Outbox, key string) (decoder.Tuple, error) {
		_, present, err := fetcher{g.res}.readPresent(ctx, &sql, g.row(o, key, 1, nil))
		return present, err
	}

	for key, want := range map[string]struct{ found, fails bool }{"1": {found: true}, "2.00": {found: true}, "2.0": {}, "3": {fails: true}} {
		if present, err := read(g.piers, key); (present != nil) != want.found || (err != nil) != want.fails {
			g.t.Errorf("key %s: got %v, error %v", key, present, err)
		}
	}

	unasked := &fetched{kept: &parkedRow{Row: &parking.Row{}}, row: g.row(g.piers, "1", 1, nil)}
	fetcher{g.res}.repair(ctx, &sql, unasked, "it was too large")
	if unasked.row.Unpublishable == nil || unasked.readAt != 0 {
		g.t.Error("a change is repaired without a command")
	}

	g.piers.Shape = nil
	if _, err := read(g.piers, "1"); err == nil {
		g.t.Error("a table that cannot be published is read")
	}
}
