package missing

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func hour(n float64) time.Time {
	return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(n * float64(time.Hour)))
}

// twelveRows is the outbox of the package comment. Row n is dated at hour n, except the backdated row 10.
type twelveRows struct {
	url string
	// xid holds the transaction that has inserted each row.
	xid   [13]uint64
	table *table
}

func newTwelveRows(t *testing.T) *twelveRows {
	o := &twelveRows{url: testkit.SharedPostgres(t).PlainDatabase(t)}
	testkit.Exec(t, o.url, "CREATE TABLE outbox (id bigserial, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz)")
	for n := 1; n <= 12; n++ {
		eventType, at := "ours", hour(float64(n))
		switch n {
		case 10:
			at = hour(-100)
		case 11:
			eventType = "other"
		}
		o.xid[n] = testkit.Value[uint64](t, o.url, "INSERT INTO outbox (event_type, created_at) VALUES ($1, $2) RETURNING xmin::text::bigint", eventType, at)
	}
	testkit.Exec(t, o.url, "UPDATE outbox SET payload = '1' WHERE id = 3")

	tx, err := outboxsql.BeginRead(t.Context(), testkit.Connect(t, o.url))
	if err != nil {
		t.Fatal(err)
	}
	spec := outboxsql.Spec{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}}
	spec.Only = map[string][]string{"event_type": {"ours"}}
	if o.table, err = openTable(t.Context(), tx, TableAndStream{Table: spec}, Window{}); err != nil {
		t.Fatal(err)
	}
	return o
}

// facts returns the facts of the package comment, without the gap.
func (o *twelveRows) facts() *facts {
	table := *o.table
	table.Stream = &publish.Stream{Name: "OUT"}
	table.takenOver = "t.id = 1"
	table.Cut = Cut{Seq: 5, Column: "id", After: "7", Type: table.sql.TypeOf("id"), XID: o.xid[8], At: hour(7.5)}

	first := firstMessage{storedKey: storedKey{at: hour(4)}}
	return &facts{
		table:    &table,
		snapshot: snapshot{at: hour(13), nextXID: o.xid[12] + 1_000_000},
		stream: streamFacts{
			State:         publish.State{First: 3, Last: 6, Messages: 4, FirstAt: hour(4)},
			firstMessages: []firstMessage{first},
			firstRows:     []firstRow{{firstMessage: first, xid: o.xid[4], ctid: "(0,4)", ready: hour(4), counter: "4", orderValues: []string{"4"}}},
		},
	}
}

func (o *twelveRows) gap() *Gap { return &Gap{Since: hour(8.5), Floor: o.xid[9]} }

// states returns the rowState of each row. A dot is stateOther, and a dash a row that is not fetched.
func (o *twelveRows) states(t *testing.T, f *facts) string {
	s := side{facts: f, selection: selectRows(f)}
	state := fmt.Sprintf("CASE WHEN %s THEN coalesce(nullif(%s, ''), '.') ELSE '-' END", s.selection.fetched, s.stateOfRow())
	return testkit.Value[string](t, o.url, "SELECT string_agg("+state+", '' ORDER BY id) FROM outbox t")
}

func TestSelection(t *testing.T) {
	t.Parallel()
	o := newTwelveRows(t)

	type given = []func(*facts)
	var (
		gap       = func(f *facts) { f.request.gap = o.gap() }
		estimated = func(f *facts) { f.request.gap.Floor = 0 }
		recovery  = func(f *facts) { f.request.window.Recovery = true }
		yes       = func(f *facts) { f.request.window.Doubtful = true }
		everyRow  = func(f *facts) { f.request.window.All = true }
		onlyGap   = func(f *facts) { f.request.onlyGap = true }
		skip      = func(f *facts) { f.request.fromFirstMessage = true }
		replay    = func(f *facts) { f.Replay, f.request.fromFirstMessage = true, true }
		lastHours = func(f *facts) { f.request.notBefore = hour(6.5) }
		dismissed = func(f *facts) { f.request.dismissed = hour(2.5) }
		recent    = func(f *facts) { f.request.recentFrom = o.xid[6] }
		held      = func(f *facts) { f.request.heldFrom = o.xid[9] }

		untrimmed = func(f *facts) { f.stream.First = 1 }
		expired   = func(f *facts) { f.stream = streamFacts{State: publish.State{First: 7, Last: 6}} }
		quiet     = func(f *facts) { f.stream.firstMessages, f.stream.firstRows = nil, nil }
		workQueue = func(f *facts) { f.Stream.Retention = jetstream.WorkQueuePolicy }
		overtaken = func(f *facts) { f.stream.coveredBelow = o.xid[7] }
		skipped   = func(f *facts) { f.Boundary.BeforeStart = outboxsql.RowSet{IDs: []string{"2", "3"}, Until: hour(3.5)} }
		skippedBy = func(column, upTo string) func(*facts) {
			return func(f *facts) {
				f.Boundary.BeforeStart = outboxsql.RowSet{XID: o.xid[4], Column: column, UpTo: upTo, Until: hour(3.5)}
			}
		}
		skippedAt    = func(f *facts) { f.Boundary.Skipped.At = hour(3.5) }
		olderThan2   = func(f *facts) { f.stream.FirstAt = hour(0) }
		accepted     = func(f *facts) { f.Accepted = hour(3.5) }
		justAccepted = func(f *facts) { f.Accepted = hour(12) }
		moved        = func(f *facts) { f.As.Moved = hour(5.5) }
		redated      = func(f *facts) { f.As.Redated = hour(7) }
		holed        = func(f *facts) { f.stream.Deleted = 1 }
		toID         = func(f *facts) { f.request.window.ToID = "12" }
		ended        = func(f *facts) { f.request.gap.Ceiling, f.request.gap.Until = o.xid[12], hour(11.5) }
		restored     = func(f *facts) { f.request.gap.Floor = f.snapshot.nextXID }
		lossIn       = func(stream string, whole bool) func(*facts) {
			return func(f *facts) {
				f.request.gap = &Gap{Losses: map[string]Loss{stream: {Since: hour(6.5), Whole: whole}}}
			}
		}
		since   = func(f *facts) { f.request.window.Since, f.filter.rows = hour(6), "t.id >= 6" }
		lateCut = func(f *facts) { f.Cut.XID = o.xid[9] }
		unsent2 = func(f *facts) { f.Boundary.AddedOutbox.IDs = []string{"2"} }
	)

	// The states are grouped as in the picture: row 1, rows 2 and 3, rows 4 to 7, row 8, rows 9 to 12.
	// e is expected, n expected near the edge, d doubtful, p pending, t taken over, and x excluded.
	for _, c := range []struct {
		want, name string
		given      given
	}{
		{"t .. .eee e enxe", "verify expects the rows after that of the first message", nil},
		{"t ee eeee e eexe", "it expects every row in a stream that has never removed a message", given{untrimmed}},
		{"t .. .eee e eexe", "but not if the first start has skipped rows", given{untrimmed, skip}},
		{"t .e eeee e eexe", "nor those from before a dismissal", given{untrimmed, dismissed}},
		{"t .. .eee e e.xe", "without a message of the table, it goes by the time", given{quiet}},
		{"t .. .... . ..x.", "it expects nothing in a stream whose messages have all expired", given{expired}},
		{"t d. .eee e enxe", "a row that the slot has not sent is doubtful", given{unsent2}},
		{"t ee eeee e eexe", "--all expects rows of any age", given{expired, everyRow}},
		{"t .p .eee e pppp", "the rows that a stopped slot may hold are pending", given{held}},
		{"- -. --ee e eexe", "a second comparison fetches only recent rows", given{recent}},

		{"t .d .eee e eexe", "recover doubts the updated row, and expects the backdated one", given{recovery, gap}},
		{"t .e .eee e eexe", "with --yes it expects the doubtful rows too", given{recovery, gap, yes}},
		{"t .d .... . edxe", "without messages, it cannot tell these two apart", given{recovery, gap, expired}},
		{"t .d .... . edxe", "nor can it with a work queue", given{recovery, gap, workQueue}},
		{"t dd dddd d e.xe", "without transaction ids, it doubts the rows of the day before", given{recovery, gap, estimated, expired}},
		{"t dd deee e eexe", "it doubts older rows if the stream has never removed a message", given{recovery, untrimmed}},
		{"t .. .eee e eexe", "unless the first start has skipped them", given{recovery, untrimmed, skip}},
		{"t .. .... . ..x.", "then it doubts none, even if the table has no message", given{recovery, untrimmed, skip, quiet}},

		{"t .d ...e e eexe", "replay expects only recent rows, and those of the gap", given{replay, gap, lastHours}},
		{"t .d .eee e eexe", "it leaves unsent rows to a recovery", given{replay, gap, unsent2}},
		{"t ee eeee e eexe", "it expects every row of a table that has never had a message", given{replay, gap, untrimmed, quiet}},
		{"t .e eeee e eexe", "except those of an accepted loss, unless they may be in the gap", given{replay, gap, untrimmed, quiet, accepted}},
		{"t ee eeee e eexe", "or the loss was accepted during this outage", given{replay, gap, untrimmed, quiet, justAccepted}},
		{"t .. eeee e e.xe", "without a gap, it expects no row of an accepted loss", given{replay, untrimmed, quiet, accepted}},

		{"t .. eeee e eexe", "skipped rows are not expected, even updated ones, but a backdated row is", given{skip, untrimmed, quiet, skipped}},
		{"t .. eeee e eexe", "many skipped rows are known by their counter", given{skip, untrimmed, quiet, skippedBy("id", "3")}},
		{"t .e eeee e eexe", "a date cannot stand in for it", given{skip, untrimmed, quiet, skippedBy("created_at", "2026-01-01 03:00Z")}},
		{"t .. eeee e eexe", "a counter that begins anew hides no later row", given{skip, untrimmed, quiet, skippedBy("id", "9")}},
		{"t .e eeee e eexe", "with a record of 0.8.0, the rows of a gap stay expected", given{replay, gap, untrimmed, quiet, skippedAt}},
		{"t .. eeee e e.xe", "skipped rows may be younger than a shared stream", given{recovery, skip, quiet, olderThan2, skipped}},
		{"t .d .ee. . edxe", "after a limit has overtaken a second read, newer rows need a gap", given{recovery, gap, overtaken}},

		{"- -d ---- e edxe", "the short way expects only rows that are provably new", given{onlyGap, gap}},
		{"- dd ---- e edxe", "it has to find unsent rows too", given{onlyGap, replay, gap, unsent2}},
		{"- -d --dd e edxe", "and all rows of a window with a start", given{onlyGap, gap, since}},
		{"- -d ---- d edxe", "a transaction from before the cut is not provably new", given{onlyGap, gap, lateCut}},

		{"t dd ddde e e.xe", "the rows after a stream's loss are expected, and those of the day before doubtful", given{recovery, expired, lossIn("OUT", false)}},
		{"t dd ddde e e.xe", "also skipped ones, which may have had a message", given{recovery, expired, lossIn("OUT", false), skip, skipped}},
		{"t dd ddde e edxe", "a whole loss concerns rows of any age", given{recovery, expired, lossIn("OUT", true)}},
		{"t .. .... . ..x.", "the loss of another stream concerns none", given{recovery, expired, lossIn("OTHER", true)}},
		{"t .d .... . edx.", "a gap ends before the transaction at its ceiling", given{recovery, gap, ended, expired}},
		{"t .. .... . d.xd", "its dates count too, because a restore uses transaction ids again", given{recovery, gap, restored, expired}},
		{"t .. .... . ..x.", "a window with an end ignores the gap, and unsent rows", given{gap, expired, unsent2, toID}},
		{"t .. ..ee e e.xe", "the rows from before a move are in another stream", given{untrimmed, quiet, moved}},
		{"t .. ..ee e e.xe", "also if the new stream has removed messages", given{quiet, moved}},
		{"t .. .eee e enxe", "a move makes an edge, as expiry does", given{untrimmed, moved}},
		{"t .. .... e e.xe", "a date that was added later shows no age", given{untrimmed, quiet, dismissed, redated}},
		{"t .. .eee e eexe", "there is no edge after a message was deleted", given{holed}},
		{"t .. .... . ..x.", "a work queue may have delivered any row", given{recovery, untrimmed, workQueue}},
	} {
		f := o.facts()
		for _, change := range c.given {
			change(f)
		}
		if got := o.states(t, f); got != strings.ReplaceAll(c.want, " ", "") {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestWhenTheGapMayComeFirst(t *testing.T) {
	t.Parallel()
	o := newTwelveRows(t)
	for _, c := range []struct {
		name, whyNot string
		change       func(*facts)
	}{
		{"a cut, a counter and created_at", "", func(*facts) {}},
		{"a stream that begins right after the cut", "", func(f *facts) { f.stream.First = 6 }},
		{"a stream that begins later", "no longer has", func(f *facts) { f.stream.First = 7 }},
		{"a stream that ends before the cut", "no longer has", func(f *facts) { f.stream.Last = 4 }},
		{"a deleted message", "single messages", func(f *facts) { f.stream.Deleted = 1 }},
		{"a work queue", "consumed or superseded", func(f *facts) { f.Stream.Retention = jetstream.WorkQueuePolicy }},
		{"a limit for each subject", "consumed or superseded", func(f *facts) { f.Stream.MaxMsgsPerSubject = 1 }},
		{"an estimated gap", "no transaction id", func(f *facts) { f.request.gap.Floor = 0 }},
		{"a gap from before a restore", "no transaction id", func(f *facts) { f.request.gap.Floor = f.snapshot.nextXID + 1 }},
		{"no cut", "no record", func(f *facts) { f.Cut = Cut{} }},
		{"a counter that has changed its type", "no record", func(f *facts) { f.Cut.Type++ }},
		{"a move to another stream", "no record", func(f *facts) { f.As.Moved = hour(8) }},
		{"a cut by created_at", "not by its counter", func(f *facts) { f.Cut.Column, f.Cut.Type = "created_at", f.sql.TypeOf("created_at") }},
		{"a dismissal before the cut", "", func(f *facts) { f.request.dismissed = hour(7) }},
		{"a dismissal after the cut", "dismissed", func(f *facts) { f.request.dismissed = hour(8) }},
	} {
		f := o.facts()
		f.request.gap = o.gap()
		c.change(f)
		got := f.whyNoProof(f.request.gap, f.request.dismissed)
		if (got == "") != (c.whyNot == "") || !strings.Contains(got, c.whyNot) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.whyNot)
		}
	}
}
