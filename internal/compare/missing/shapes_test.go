package missing

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// shapeColumns has the columns that tell the age of a row, for each shape of table.
var shapeColumns = map[string]string{
	"counted":   "id bigserial, created_at timestamptz",
	"assigned":  "id bigint, created_at timestamptz",
	"unordered": "id text, created_at timestamptz",
	"clocked":   "id text, created_at timestamptz DEFAULT clock_timestamp()",
	"aside":     "id text, created_at timestamptz, n bigserial",
	"zoneless":  "id text, created_at timestamp",
	"undated":   "id bigserial",
	"ageless":   "id text",
}

// shapes is a database with a table of each shape. Each has the rows 1 to 4, and transaction xid[n] has written row n. The row is dated at hour
// n, except row 4, which has no date. Its aggregate is order/even or order/odd, and is also in its payload.
type shapes struct {
	url string
	tx  pgx.Tx
	xid [5]uint64
}

func newShapes(t *testing.T) *shapes {
	s := &shapes{url: testkit.SharedPostgres(t).PlainDatabase(t)}
	conn := testkit.Connect(t, s.url)
	exec := func(sql string) {
		_, err := conn.Exec(t.Context(), sql)
		must(t, err)
	}
	for name, columns := range shapeColumns {
		exec("CREATE TABLE " + name + " (" + columns + ", aggregate_type text, aggregate_id text, event_type text, payload jsonb)")
	}
	for n := 1; n <= 4; n++ {
		row := fmt.Sprintf(`{"id": %d, "n": %[1]d, "aggregate_type": "order", "aggregate_id": %[2]q, "payload": {"of": %[2]q}`, n, [...]string{"even", "odd"}[n%2])
		if n < 4 {
			row += `, "created_at": "` + hour(float64(n)).Format(time.RFC3339) + `"`
		}
		var sql string
		for name := range shapeColumns {
			sql += fmt.Sprintf("INSERT INTO %s SELECT * FROM json_populate_record(NULL::%[1]s, '%s}');", name, row)
		}
		exec(sql)
		must(t, conn.QueryRow(t.Context(), "SELECT max(xmin::text::bigint) FROM counted").Scan(&s.xid[n]))
	}
	exec("CREATE TABLE later ()") // so the newest transaction is none of these

	var err error
	s.tx, err = outboxsql.BeginRead(t.Context(), conn)
	must(t, err)
	return s
}

func sideOfShape(shape string) TableAndStream {
	spec := &event.Table{Name: "public." + shape, Kind: event.KindEvent, Optional: []string{"created_at"}, Sparse: true}
	return TableAndStream{Table: outboxsql.Spec{Table: spec, TimeZone: "UTC"}, Stream: &publish.Stream{Name: "S"}}
}

// facts returns the facts of a table whose stream has removed two messages.
func (s *shapes) facts(t *testing.T, shape string) *facts {
	t.Helper()
	opened, err := openTable(t.Context(), s.tx, sideOfShape(shape), Window{})
	must(t, err)
	return &facts{
		table: opened, snapshot: snapshot{at: hour(13), nextXID: s.xid[4] + 1},
		stream: streamFacts{State: publish.State{First: 3, Last: 9, Messages: 7, FirstAt: hour(2)}},
	}
}

// rows returns the ids of the rows that meet a condition.
func (s *shapes) rows(t *testing.T, f *facts, where string) (ids string) {
	t.Helper()
	must(t, s.tx.QueryRow(t.Context(), "SELECT coalesce(string_agg(id::text, '' ORDER BY id), '')"+f.sql.From()+" WHERE "+where).Scan(&ids))
	return ids
}

// beginWith makes a message the table's first, and reads its row.
func (s *shapes) beginWith(t *testing.T, f *facts, key string) {
	t.Helper()
	var err error
	f.stream.firstMessages = []firstMessage{{storedKey: storedKey{key: key, at: hour(2)}}}
	f.stream.firstRows, err = f.readFirstRows(t.Context(), s.tx, f.stream.firstMessages)
	must(t, err)
}

func TestTablesOfEveryShape(t *testing.T) {
	t.Parallel()
	s := newShapes(t)
	t.Run("rows of a gap", s.testGapRows)
	t.Run("time zones", s.testZones)
	t.Run("counters", s.testCounters)
	t.Run("unknown age", s.testUnknownAge)
	t.Run("first rows", s.testFirstRows)
	t.Run("cuts", s.testCuts)
	t.Run("edge", s.testEdge)
	t.Run("evidence for the edge", s.testEdgeEvidence)
	t.Run("refused windows", s.testRefusals)
	t.Run("aggregate in the payload", s.testAggregateInPayload)
	t.Run("unproven rows", s.testUnprovenRows)
}

func (s *shapes) testGapRows(t *testing.T) {
	next := s.xid[4] + 1
	const epoch = 1 << 32
	lost := func(loss Loss) Gap { return Gap{Losses: map[string]Loss{"S": loss}} }
	for _, c := range []struct {
		name, shape       string
		gap               Gap
		next              uint64
		possible, certain string
	}{
		{"a floor and a ceiling", "undated", Gap{Since: hour(1), Floor: s.xid[2], Ceiling: s.xid[4], Until: hour(9)}, next, "23", ""},
		{"no floor", "undated", Gap{Since: hour(99)}, next, "1234", ""},
		{"no floor, and a day after row 2", "counted", Gap{Since: hour(26)}, next, "23", ""},
		{"a moment later", "counted", Gap{Since: hour(26.001)}, next, "3", ""},
		{"a loss at row 2", "counted", lost(Loss{Since: hour(2)}), next, "123", "3"},
		{"a loss at an unknown time", "counted", lost(Loss{}), next, "1234", ""},
		{"a whole loss at an unknown time", "counted", lost(Loss{Whole: true}), next, "1234", ""},
		{"the oldest usable floor", "counted", Gap{Since: hour(99), Floor: epoch + next - 1<<31 + 1}, epoch + next, "1234", ""},
		{"an older one", "counted", Gap{Since: hour(99), Floor: epoch + next - 1<<31}, epoch + next, "", ""},
	} {
		f := s.facts(t, c.shape)
		atRisk := c.gap.rowsOf(f.sql, "S", c.next, 0)
		if possible, certain := s.rows(t, f, atRisk.possible), s.rows(t, f, atRisk.certain); possible != c.possible || certain != c.certain {
			t.Errorf("%s, %s: the rows %q are possible, and %q certain", c.shape, c.name, possible, certain)
		}
	}
}

func (s *shapes) testZones(t *testing.T) {
	f := s.facts(t, "zoneless")
	for now, want := range map[time.Time]time.Duration{hour(3): 0, hour(1.1): 2 * time.Hour, hour(-14): zoneSlack, hour(-14.1): 0} {
		if got, err := f.readAhead(t.Context(), s.tx, now); got.Truncate(time.Minute) != want || err != nil {
			t.Errorf("at %v, the rows are %v ahead, want %v: %v", now, got, want, err)
		}
	}
	if far := zoneSlack + 2*time.Minute; f.roundUpToZone(far) != far {
		t.Errorf("%v is taken for the offset of a zone", far)
	}

	// A later one of the first rows shows an offset only if a zone can explain it.
	for ahead, want := range map[float64]time.Time{15: hour(17), 15.1: hour(2)} {
		first := firstMessage{storedKey: storedKey{at: hour(2)}}
		f.stream.firstRows = []firstRow{{firstMessage: first, ready: hour(2)}, {firstMessage: first, ready: hour(2 + ahead)}}
		if since := f.startAt(time.Time{}, rowsAtRisk{}).since; !since.Equal(want) {
			t.Errorf("with a row that is %v h ahead, rows are new after %v, want %v", ahead, since, want)
		}
	}

	// The head of the stream has no message of the table, so nothing shows its zone.
	for shape, want := range map[string]string{"zoneless": "1234", "unordered": "124"} {
		f := s.facts(t, shape)
		f.stream.First, f.stream.Last = 1, headLength+1
		if got := s.rows(t, f, f.olderDoubtfulRows()); got != want {
			t.Errorf("%s: the rows %q may be older than the stream, want %q", shape, got, want)
		}
	}

	// The gap began ten minutes ago, and some writers are two hours ahead.
	var got string
	since := createdSince(s.facts(t, "counted").sql, time.Now().Add(-10*time.Minute), 2*time.Hour)
	must(t, s.tx.QueryRow(t.Context(), `SELECT string_agg(n::text, ' ' ORDER BY n)
		FROM (SELECT n, now() + n * interval '1 min' AS created_at FROM unnest('{-30,0,90,120}'::int[]) n) t WHERE `+since).Scan(&got))
	if got != "0 120" {
		t.Errorf("the rows that are %q minutes ahead are in the gap", got)
	}
}

func (s *shapes) testCounters(t *testing.T) {
	for shape, want := range map[string]string{"counted": "id", "aside": "n", "assigned": "", "clocked": ""} {
		if got := s.facts(t, shape).counter(); got != want {
			t.Errorf("%s is counted by %q, want %q", shape, got, want)
		}
	}

	// A copy reads the rows in the table's order, which need not be that of another counter.
	for _, c := range []struct {
		shape  string
		copied bool
		newer  string
	}{{"aside", false, "34"}, {"aside", true, ""}, {"counted", true, "34"}} {
		f := s.facts(t, c.shape)
		s.beginWith(t, f, keyAt("2", 2))
		f.stream.firstRows[0].copied = c.copied
		if got := s.rows(t, f, f.startAt(time.Time{}, rowsAtRisk{}).byCounter()); got != c.newer {
			t.Errorf("%+v: the counter shows that the rows %q are newer", c, got)
		}
	}
}

func (s *shapes) testUnknownAge(t *testing.T) {
	for _, c := range []struct {
		name, shape string
		change      func(*facts)
		expected    string
		ageless     bool
	}{
		{"a counter", "undated", func(*facts) {}, "34", false},
		{"a replay cannot tell recent rows", "undated", func(f *facts) { f.request.notBefore = hour(99) }, "34", false},
		{"the first row is older than the counter", "undated", func(f *facts) { f.stream.firstRows[0].counter = "0" }, "234", true},
		{"no counter", "ageless", func(*facts) {}, "", true},
		{"a work queue", "ageless", func(f *facts) { f.Stream.Retention = jetstream.WorkQueuePolicy }, "", false},
	} {
		f := s.facts(t, c.shape)
		s.beginWith(t, f, "2")
		c.change(f)
		selected := selectRows(f)
		if got := s.rows(t, f, selected.expected); got != c.expected || selected.ageless != c.ageless {
			t.Errorf("%s: the rows %q are expected; the age of the others is unknown: %t", c.name, got, selected.ageless)
		}
	}

	// Without dates, no message is old enough to excuse that it has no row.
	for shape, want := range map[string]bool{"undated": false, "counted": true} {
		if got, err := (&side{facts: s.facts(t, shape)}).isBeforeOldestRow(t.Context(), s.tx, hour(0.999)); got != want || err != nil {
			t.Errorf("%s: the message is older than all rows: %t, %v", shape, got, err)
		}
	}
}

func (s *shapes) testFirstRows(t *testing.T) {
	var messages []firstMessage
	for _, key := range []string{"no number", keyAt("1", -5), keyAt("2", 2)} { // row 1 has used the id of a deleted row again
		messages = append(messages, firstMessage{storedKey: storedKey{key: key}})
	}
	rows, err := s.facts(t, "counted").readFirstRows(t.Context(), s.tx, messages)
	if err != nil || len(rows) != 1 || rows[0].xid != s.xid[2] {
		t.Errorf("the first rows are %+v, want row 2: %v", rows, err)
	}
}

func (s *shapes) testCuts(t *testing.T) {
	gap := &Gap{Floor: s.xid[4]}
	cutAt := func(shape, column string, seq uint64) *side {
		f := s.facts(t, shape)
		f.Cut = Cut{Seq: seq, Column: column, Type: f.sql.TypeOf(column), At: hour(3)}
		return &side{facts: f}
	}
	for _, c := range [][2]string{{"undated", "id"}, {"undated", "event_type"}, {"clocked", "created_at"}} {
		if why := cutAt(c[0], c[1], 5).whyNoProof(gap, time.Time{}); !strings.Contains(why, "does not have both") {
			t.Errorf("a cut of %s by %s: %q", c[0], c[1], why)
		}
	}

	sides := []*side{cutAt("counted", "id", 6), cutAt("aside", "n", 5), cutAt("counted", "id", 7)}
	r := &run{Comparison: &Comparison{Gap: gap}, found: &Found{sides: sides}, tails: map[string]uint64{}}
	if err := r.beginAtCuts(t.Context()); err != nil || r.tails["S"] != 5 {
		t.Errorf("a shared stream is read after sequence %d, want the lowest cut: %v", r.tails["S"], err)
	}
}

// The first message is of row 100. Row 150 of aggregate 1 is stored, and has the age 50. So are an older and a younger row with that number.
// From row 900 on, rows were stored long after the first message.
func (s *shapes) testEdge(t *testing.T) {
	e := &edgeEvidence{start: 100, end: 900, peerAge: math.MaxUint64, lowestStored: map[uint64]rank{}}
	for _, stored := range []rank{{150, 40}, {150, 50}, {150, 30}, {160, 99}} {
		e.addStored(&pair{rowNumber: stored.rowNumber, age: stored.age, storedAggregate: 1}, edgeSpan)
	}
	sideOf := func(shape string) *side { return &side{facts: s.facts(t, shape)} }
	counted, assigned, unordered := sideOf("counted"), sideOf("assigned"), sideOf("unordered")
	scheduled, versioned, versionedAndPolled := sideOf("counted"), sideOf("assigned"), sideOf("assigned")
	scheduled.sql.Due = "created_at"
	versioned.order.ByVersion = true
	versionedAndPolled.order.ByVersion, versionedAndPolled.sql.Marks = true, true
	e.lastPeer = 110

	for _, c := range []struct {
		name string
		side *side
		row  pair
		want bool
	}{
		{"before the first row", counted, pair{rowNumber: 99}, true},
		{"the same, with a due time", scheduled, pair{rowNumber: 100}, false},
		{"after the first row, with a due time", scheduled, pair{rowNumber: 101}, true},
		{"no order, and as old as the stored row", unordered, pair{rowNumber: 150, aggregateID: 1, age: 50}, true},
		{"no order, and younger", unordered, pair{aggregateID: 1, age: 49}, false},
		{"a higher id, but older", assigned, pair{rowNumber: 151, aggregateID: 1, age: 51}, true},
		{"a higher id, and as old", assigned, pair{rowNumber: 151, aggregateID: 1, age: 50}, false},
		{"a higher version, though older", versioned, pair{rowNumber: 151, aggregateID: 1, age: 51}, false},
		{"a lower version", versioned, pair{rowNumber: 149, aggregateID: 1}, true},
		{"a lower version than a peer of another aggregate", versionedAndPolled, pair{rowNumber: 109}, false},
	} {
		if got := c.side.isAtEdge(&c.row, e); got != c.want {
			t.Errorf("%s: the row is at the edge: %t", c.name, got)
		}
	}
}

// The stream has removed two messages. So the edge can have two rows, and not three.
func (s *shapes) testEdgeEvidence(t *testing.T) {
	r := stage(t)
	ours := r.found.sides[0]
	ours.facts, ours.selection.edge = s.facts(t, "counted"), &edge{began: hour(1)}
	wantDisproved := func(name string, want bool) {
		t.Helper()
		if e, err := r.findEdgeEvidence(0); err != nil || e.disproved != want || e.end != math.MaxInt64 {
			t.Errorf("%s: the evidence is %+v: %v", name, e, err)
		}
	}

	r.row("stored later", pair{side: 1, rowNumber: 1})
	r.store("stored later", hour(2), message{side: 1, seq: 3})
	r.row("foreign", pair{side: 1, rowNumber: 2, doubt: nearEdge})
	for _, key := range []string{"a", "b", "parked"} {
		r.row(key, pair{rowNumber: 5, doubt: nearEdge})
	}
	wantDisproved("two rows, a parked one, and those of another table", false)
	r.row("c", pair{rowNumber: 5, doubt: nearEdge})
	wantDisproved("three rows", true)
	ours.As.Moved = hour(1)
	wantDisproved("three rows, which may be in another stream", false)
}

func (s *shapes) testRefusals(t *testing.T) {
	for _, c := range []struct {
		shape             string
		window            Window
		workQueue, replay bool
		refusal           string
	}{
		{shape: "undated", window: Window{Until: hour(1)}, refusal: "no column shows when"},
		{shape: "unordered", window: Window{FromID: "1"}, refusal: "no column defines their order"},
		{shape: "unordered", window: Window{FromID: "1", Unordered: true}},
		{shape: "unordered", window: Window{FromID: "4", Unordered: true}, refusal: "there is no row with id 4"}, // it has no place in the order
		{shape: "ageless", refusal: "no column shows which are recent"},
		{shape: "ageless", window: Window{All: true}},
		{shape: "undated"},
		{shape: "unordered"},
		{shape: "counted", workQueue: true, window: Window{All: true}, refusal: "compare with a mirror"},
		{shape: "counted", workQueue: true, replay: true, refusal: "run tidegate recover"},
		{shape: "counted", workQueue: true, replay: true, window: Window{All: true}},
		{shape: "counted", window: Window{FromID: "no number"}, refusal: "there is no row with id no number"},
	} {
		of := sideOfShape(c.shape)
		of.Replay = c.replay
		if c.workQueue {
			of.Stream.Retention = jetstream.WorkQueuePolicy
		}
		err := pgx.BeginFunc(t.Context(), s.tx, func(tx pgx.Tx) error { return CheckReplay(t.Context(), tx, of, c.window) })

		var got string
		if refused, is := errors.AsType[*WindowError](err); is {
			got = refused.Reason + "; " + refused.Fix
		}
		if (err == nil) != (c.refusal == "") || !strings.Contains(got, c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// SQL cannot test such an aggregate, so each reader of rows has to.
func (s *shapes) testAggregateInPayload(t *testing.T) {
	of, window := sideOfShape("undated"), Window{All: true, Aggregate: "order/odd"}
	of.Table.Fields = map[string]event.Field{"aggregate_id": {Column: "payload", Path: "of"}}

	var keys []string
	must(t, EachKey(t.Context(), s.tx, of, window, func(key string) error {
		keys = append(keys, key)
		return nil
	}))
	if !slices.Equal(keys, []string{"1", "3"}) {
		t.Errorf("the window has the rows %q", keys)
	}

	opened, err := openTable(t.Context(), s.tx, of, window)
	must(t, err)
	if n, err := opened.countRows(t.Context(), s.tx, "t.id < 4"); n != 2 || err != nil {
		t.Errorf("the window has %d of the rows 1 to 3: %v", n, err)
	}

	// Rows 1 and 2 are older than the stream. The server must not count them, because it would count both.
	r := stage(t)
	r.Tx = s.tx
	ours := r.found.sides[0]
	ours.facts = &facts{table: opened}
	ours.selection = selection{expected: "t.id > 2", expired: "t.id <= 2", doubtful: "false", unsent: "false", unproven: "false", fetched: "true"}
	r.chooseUnread(0)
	must(t, r.readTable(t.Context(), 0, ours))
	must(t, r.join(t.Context()))
	if counts := r.found.Tables[0]; counts.Rows != 1 || counts.Missing != 1 || counts.Older != 1 {
		t.Errorf("counted %+v, want row 1 as older, and row 3 as missing", counts)
	}
}

// The rows are too many to list, and the last of them is their bound only if it has a place in an order of all rows.
func (s *shapes) testUnprovenRows(t *testing.T) {
	for _, c := range []struct {
		name, last string
		byVersion  bool
		want       string
	}{
		{"a bound", keyAt("2", 2), false, "12"},
		{"an order of each aggregate", keyAt("2", 2), true, "123"},
		{"a row that only has the id of the last", keyAt("2", 9), false, "123"},
	} {
		ours := side{facts: s.facts(t, "assigned"), selection: selection{unproven: "t.id <= 3"}}
		ours.order.ByVersion = c.byVersion
		ours.lacking = lacking{ids: make([]string, mostLacking+1), last: c.last}
		where, err := ours.lackingRows(t.Context(), s.tx)
		must(t, err)
		if got := s.rows(t, ours.facts, where); got != c.want {
			t.Errorf("%s: the rows %q stay unproven, want %q", c.name, got, c.want)
		}
	}
}
