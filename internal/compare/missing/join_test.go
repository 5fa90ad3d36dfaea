package missing

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// staged is a comparison of two tables in one stream, without servers. The test writes its rows and messages. Rows whose ids
// begin with "parked" are parked.
type staged struct {
	*run
	t *testing.T
}

func stage(t *testing.T) staged {
	r := &run{Comparison: &Comparison{Dir: t.TempDir(), Memory: &Memory{}}, found: &Found{Tables: make([]Counts, 2)}, states: make([]publish.State, 2)}
	r.Parked = func(_, key string) bool { return strings.HasPrefix(key, "parked") }
	for _, name := range []string{"t", "other"} {
		of := TableAndStream{Table: outboxsql.Spec{Table: &event.Table{Name: name}}, Stream: &publish.Stream{Name: "S"}}
		r.Sides = append(r.Sides, of)
		r.found.sides = append(r.found.sides, &side{facts: &facts{table: &table{TableAndStream: of}}})
	}

	must(t, r.createFiles(t.Context()))
	t.Cleanup(func() { discard(r.rows, r.found.missing, r.Memory.messages, r.Memory.positions) })
	return staged{r, t}
}

func (s staged) row(key string, p pair) {
	numbers := p.numbers()
	must(s.t, s.rows.add(s.rowKey(p.side, undated(key)), []byte(key), numbers[:]...))
}

func (s staged) store(key string, at time.Time, m message) {
	m.at = at
	numbers := m.numbers()
	must(s.t, s.Memory.messages.add(s.rowKey(m.side, undated(key)), []byte(key), numbers[:]...))
}

func TestWhatARowAndItsMessagesCountAs(t *testing.T) {
	t.Parallel()
	type stored struct {
		key              string
		hour             float64
		aggregate, flags uint64
	}
	key, former := keyAt("a", 1), keyAt("a", 0)
	expected, doubtful := pair{ordinal: 1}, pair{doubt: inGap}
	own, formatOne := stored{key: key, hour: 2}, stored{key: "a", hour: 2, flags: unchosen}
	redated, ofAnother := stored{key: former, hour: 2, flags: unchosen}, stored{key: former, hour: 2, aggregate: 9, flags: unchosen}

	for name, c := range map[string]struct {
		rows     []pair
		messages []stored
		change   func(*run)
		want     Counts
		rowless  int
	}{
		"an id that was used again":         {rows: []pair{expected}, messages: []stored{own, {key: key, flags: reused}}, want: Counts{Messages: 2}},
		"our row, then another with its id": {rows: []pair{expected, {}}, messages: []stored{own}, want: Counts{Messages: 1}},
		"another row, then ours":            {rows: []pair{{}, expected}, messages: []stored{own}, want: Counts{Messages: 1}},
		"both without a message":            {rows: []pair{{}, expected}, want: Counts{Missing: 1}},

		"a duplicate of format 1":      {rows: []pair{expected}, messages: []stored{formatOne, own}, want: Counts{Messages: 1, Duplicated: 1}},
		"the same outside the window":  {rows: []pair{{outside: true}}, messages: []stored{formatOne, own}},
		"format 1, older than the row": {rows: []pair{expected}, messages: []stored{{key: "a", hour: 0.5, flags: unchosen}, own}, want: Counts{Messages: 1}, rowless: 1},
		"a retyped time is no duplicate": {
			rows: []pair{expected}, messages: []stored{redated, own}, want: Counts{Messages: 1}, rowless: 1,
			change: func(r *run) { r.found.sides[0].As.Redated = hour(5) },
		},
		"format 1, of a recent row": {rows: []pair{expected}, messages: []stored{formatOne}, change: func(r *run) { r.Recent = true }},

		"another time and aggregate":    {rows: []pair{expected}, messages: []stored{ofAnother}, want: Counts{Missing: 1}, rowless: 1},
		"that, after only another time": {rows: []pair{expected}, messages: []stored{redated, ofAnother}, want: Counts{Missing: 1, Redated: 1}, rowless: 2},
		"another time, in the gap":      {rows: []pair{doubtful}, messages: []stored{redated}, want: Counts{Older: 1, LeftOut: 1, Redated: 1}, rowless: 1},
		"another time, and too old":     {rows: []pair{{doubt: tooOld}}, messages: []stored{redated}, want: Counts{Older: 1, NotExamined: 1}, rowless: 1},

		"in the gap, outside the window": {rows: []pair{{doubt: inGap, outside: true}}, want: Counts{LeftOut: 1}},
		"in the gap, with a start":       {rows: []pair{doubtful}, want: Counts{LeftOut: 1}, change: func(r *run) { r.Window.All = true }},
		"of unknown age": {
			rows: []pair{{doubt: tooOld}}, want: Counts{Older: 1, NotExamined: 1, UnknownAge: 1},
			change: func(r *run) { r.found.sides[0].selection.ageless = true },
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := stage(t)
			for _, p := range c.rows {
				s.row(key, p)
			}
			for i, m := range c.messages {
				s.store(m.key, hour(m.hour), message{storedKey: storedKey{aggregate: m.aggregate}, seq: uint64(i + 1), flags: m.flags})
			}
			if c.change != nil {
				c.change(s.run)
			}

			rowless := 0
			must(t, s.eachJoined(func(b *joined) { rowless += len(b.extra) }))
			must(t, s.join(t.Context()))
			if got := s.found.Tables[0]; got != c.want || rowless != c.rowless {
				t.Errorf("counted %+v, and %d messages without a row\nwant    %+v, and %d", got, rowless, c.want, c.rowless)
			}
		})
	}
}

func TestOnlyAnUnparkedRowOfTheGapMakesMoreOfTheStreamBeRead(t *testing.T) {
	t.Parallel()
	s := stage(t)
	wantRead := func(want uint64) {
		t.Helper()
		if n, _, err := s.countDoubtful("S"); n != want || err != nil {
			t.Errorf("the short way looks for %d rows, want %d: %v", n, want, err)
		}
		s.StoredSince, s.omitsOld = hour(1), true
		must(t, s.readOldMessages(t.Context()))
		if readsAll := s.StoredSince.IsZero(); readsAll != (want > 0) {
			t.Errorf("with %d such rows, the old messages are read: %t", want, readsAll)
		}
	}
	s.row("parked", pair{doubt: inGap})
	s.row("old", pair{doubt: tooOld})
	wantRead(0)
	s.row("doubtful", pair{doubt: inGap})
	wantRead(1)
}

func TestAfterALimitATableBeginsWithItsOwnMessagesInTurn(t *testing.T) {
	t.Parallel()
	s := stage(t)
	s.store("removed", hour(1), message{seq: 4})
	s.store("repaired", hour(1), message{seq: 5, flags: outOfTurn})
	s.store("foreign", hour(1), message{seq: 6, side: 1})
	s.store("first", hour(1), message{seq: 7})
	for n := range uint64(maxFirsts) { // these would push the first one out
		s.store(fmt.Sprint(n), hour(1), message{seq: 8 + n})
	}
	must(t, s.catchUpWithLimit(0, publish.State{First: 5}))
	if firsts := s.Memory.sides[0].firsts; len(firsts) != maxFirsts || firsts[0].key != "first" || len(s.Memory.sides[1].firsts) > 0 {
		t.Errorf("the table begins with %d messages, from %q on; the other has %v", len(firsts), firsts[0].key, s.Memory.sides[1].firsts)
	}
}

// The snapshot was taken at hour 5.
func TestRowsAreFetchedIfTheirMessagesSeemToHaveNone(t *testing.T) {
	t.Parallel()
	s := stage(t)
	s.found.At = hour(5)
	s.store("old", hour(4), message{seq: 1})
	s.store("unchosen", hour(4), message{seq: 2, flags: unchosen})
	s.store("new", hour(6), message{seq: 3})
	s.store("repaired", hour(6), message{seq: 4, flags: outOfTurn})
	ours, other := &s.found.sides[0].unread, &s.found.sides[1].unread
	check := func(want string) {
		t.Helper()
		*ours = unread{conditions: []string{"wide", "narrow"}, rows: 1}
		*other = *ours
		again, err := s.checkUnread()
		slices.Sort(ours.except)
		if got := fmt.Sprint(ours.conditions, ours.except); got != want || !again || len(other.except) > 0 || err != nil {
			t.Errorf("got %s, want %s; read again: %t; the other table fetches %v; %v", got, want, again, other.except, err)
		}
	}
	check("[wide narrow] [old repaired unchosen]")
	s.found.sides[0].filter.narrows = true
	check("[wide narrow] [old repaired]")
	s.store(strings.Repeat("x", 1000), hour(4), message{seq: 5}) // no statement can list it
	check("[narrow] []")

	if !canList(make([]string, mostExcepted)) || canList(make([]string, mostExcepted+1)) {
		t.Error("the limit of a list is not mostExcepted")
	}
}

func TestEveryOvertakenMessageOfAWindowIsReported(t *testing.T) {
	t.Parallel()
	s := stage(t)
	s.found.sides[0].filter.narrows = true
	s.noteOvertaken(0, "a", Finding{Table: "t"})
	s.noteOvertaken(0, "b", Finding{Table: "t"})
	must(t, s.reportOvertaken())
	if n := s.found.Tables[0].OutOfOrder; n != 2 {
		t.Errorf("%d of 2 are reported", n)
	}
}

// The table has ten rows of unknown age. The first start has skipped five, and the stream has removed four messages.
func TestNoLossIsSuspectedIfAnUnknownNumberOfRowsWasLeftOut(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*run, *side)
		suspect bool
	}{
		"one row is unexplained":   {func(*run, *side) {}, true},
		"one more was skipped":     {func(_ *run, s *side) { s.Boundary.Skipped.Rows++ }, false},
		"one more has expired":     {func(_ *run, s *side) { s.stream.First++ }, false},
		"one is unproven":          {func(r *run, _ *side) { r.found.Tables[0].Unproven = 1 }, false},
		"too many were skipped":    {func(_ *run, s *side) { s.Boundary.Skipped.More = true }, false},
		"nobody has counted those": {func(_ *run, s *side) { s.Boundary.Skipped = outboxsql.Skipped{} }, false},
		"rows were dismissed":      {func(r *run, _ *side) { r.Dismissed = hour(1) }, false},
		"the outbox has moved":     {func(_ *run, s *side) { s.As.Moved = hour(1) }, false},
		"a work queue":             {func(_ *run, s *side) { s.Stream.Retention = jetstream.WorkQueuePolicy }, false},
		"a limit for each subject": {func(_ *run, s *side) { s.Stream.MaxMsgsPerSubject = 1 }, false},
	} {
		s := &side{facts: &facts{table: &table{TableAndStream: TableAndStream{Stream: &publish.Stream{}}}}}
		s.stream.First, s.Boundary.Skipped = 5, outboxsql.Skipped{Rows: 5, At: hour(1)}
		r := &run{Comparison: &Comparison{FromFirstMessage: true}, found: &Found{sides: []*side{s}, Tables: []Counts{{UnknownAge: 10}}}}
		c.change(r, s)
		r.noteUnexplainedRows()
		if why := r.found.Tables[0].Suspect; (why != "") != c.suspect {
			t.Errorf("%s: the evidence is %q", name, why)
		}
	}
}

// Rows up to hour 2 may have been deleted. The messages were stored at hour 3.
func TestWhichMessagesMayRightlyLackARow(t *testing.T) {
	r := run{Comparison: &Comparison{DeletedBefore: hour(2)}}
	for _, c := range []struct {
		id   event.MsgID
		late string
		want uint64
	}{
		{event.MsgID{Key: keyAt("a", 2)}, "", beforeTable},
		{event.MsgID{Key: keyAt("a", 2.001)}, "", 0},
		{event.MsgID{Key: keyAt("a", 2.001)}, event.LateRepair, 0},
		{event.MsgID{Key: "a"}, event.LateRepair, beforeTable},
		{event.MsgID{Key: "a"}, "", 0},
		{event.MsgID{Key: "a", Reused: true}, "", reused},
	} {
		m := r.describe(0, &publish.Message{At: hour(3), Header: nats.Header{event.HeaderLate: {c.late}}}, &c.id)
		if got := m.flags & (beforeTable | reused); got != c.want {
			t.Errorf("%+v has the flags %b", c, got)
		}
	}
}

func TestOnlyItsOwnMessageStandsForARow(t *testing.T) {
	for id, want := range map[string]bool{
		"app/t/1":                  true,
		"app/t/1;replay=monday":    true,
		"app/t/1" + event.LeftMark: false,
		"app/other/1":              false,
		"other/t/1":                false,
	} {
		if _, got := RowMessageID(&publish.Message{Header: nats.Header{event.HeaderMsgID: {id}}}, "app", "t"); got != want {
			t.Errorf("%s: got %t", id, got)
		}
	}
}

func TestAMemoryLeavesRowsOutOnlyWithAFloorAndTheSameTables(t *testing.T) {
	m := Memory{complete: true, sides: []remembered{{table: "t", stream: "S"}, {table: "other", stream: "S"}}}
	defer m.Close()
	if m.HasRows() {
		t.Error("rows are left out without a floor")
	}
	m.floor = 1
	if !m.HasRows() {
		t.Error("no row is left out despite a floor")
	}

	first := TableAndStream{Table: outboxsql.Spec{Table: &event.Table{Name: "t"}}, Stream: &publish.Stream{Name: "S"}}
	must(t, m.open(t.TempDir(), []TableAndStream{first}, make([]publish.State, 1)))
	if len(m.sides) != 1 || m.floor != 0 {
		t.Errorf("without the other table, the memory is %+v", m)
	}
}
