package audit_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
)

// msgID returns the message id of row n.
func msgID(n int) string { return fmt.Sprintf("app/public.outbox/%d", n) }

// committed returns a ledger with rows 1 to 6. Odd rows belong to order A, even ones to order B.
func committed(t *testing.T) *audit.Ledger {
	t.Helper()
	var ledger audit.Ledger
	for n := 1; n <= 6; n++ {
		if err := ledger.Commit(msgID(n), string(event.AggregateKey(nil, "public.outbox", []byte("order"), []byte(aggregateOf(n))))); err != nil {
			t.Fatal(err)
		}
	}
	return &ledger
}

func aggregateOf(n int) string { return []string{"B", "A"}[n%2] }

// stored returns the messages of rows. A negative number is a row that was published late.
func stored(rows ...int) []audit.Message {
	var all []audit.Message
	for i, n := range rows {
		m := audit.Message{Sequence: uint64(i + 1), AggregateType: "order"}
		if n < 0 {
			n, m.Late = -n, "repair"
		}
		m.ID, m.AggregateID = msgID(n), aggregateOf(n)
		all = append(all, m)
	}
	return all
}

// withDeparture inserts row n's departure, the message to the previous place of its feature, at an index.
func withDeparture(n, index int, messages []audit.Message) []audit.Message {
	departure := stored(n)[0]
	departure.ID += event.LeftMark
	return slices.Insert(messages, index, departure)
}

func TestEveryFaultIsCountedOnceWithAnExample(t *testing.T) {
	for name, c := range map[string]struct {
		messages []audit.Message
		want     audit.Report
		example  string
	}{
		"no fault":                           {stored(1, 2, 3, 4, 5, 6), audit.Report{}, ""},
		"aggregates interleave":              {stored(2, 4, 6, 1, 3, 5), audit.Report{}, ""},
		"lost":                               {stored(1, 2, 4, 5, 6), audit.Report{Missing: 1}, "missing: " + msgID(3)},
		"lost at the end":                    {stored(1, 2, 3, 4), audit.Report{Missing: 2}, "missing: " + msgID(5)},
		"all lost":                           {nil, audit.Report{Missing: 6}, "missing: " + msgID(1)},
		"invented":                           {stored(1, 2, 3, 9, 4, 5, 6), audit.Report{Extra: 1}, `extra: "` + msgID(9) + `" at 4`},
		"duplicate":                          {stored(1, 2, 3, 1, 4, 5, 6), audit.Report{Duplicate: 1}, "duplicate: " + msgID(1) + " at 4, first at 1"},
		"stored three times":                 {stored(1, 1, 1, 2, 3, 4, 5, 6), audit.Report{Duplicate: 2}, ""},
		"swapped":                            {stored(1, 2, 5, 4, 3, 6), audit.Report{OutOfOrder: 1}, "out of order: " + msgID(3) + " at 5, after the later " + msgID(5) + " at 3"},
		"the first comes last":               {stored(3, 5, 2, 4, 6, 1), audit.Report{OutOfOrder: 1}, ""},
		"the last comes first":               {stored(5, 1, 3, 2, 4, 6), audit.Report{OutOfOrder: 2}, ""},
		"swapped in both aggregates":         {stored(3, 1, 5, 4, 2, 6), audit.Report{OutOfOrder: 2}, ""},
		"marked as late":                     {stored(3, 2, 4, 5, 6, -1), audit.Report{Late: 1}, ""},
		"late row does not affect the order": {stored(-5, 1, 2, 3, 4, 6), audit.Report{Late: 1}, ""},
		"late duplicate":                     {stored(1, 2, 3, 4, 5, 6, -1), audit.Report{Late: 1, Duplicate: 1}, ""},
		"late, without a row":                {stored(1, 2, 3, 4, 5, 6, -9), audit.Report{Late: 1, Extra: 1}, ""},
		"departure":                          {withDeparture(3, 2, stored(1, 2, 3, 4, 5, 6)), audit.Report{Left: 1}, ""},
		"two departures":                     {withDeparture(3, 1, withDeparture(3, 2, stored(1, 2, 3, 4, 5, 6))), audit.Report{Left: 2, Duplicate: 1}, "duplicate: " + msgID(3) + ";left at"},
		"departure after its row":            {withDeparture(3, 3, stored(1, 2, 3, 4, 5, 6)), audit.Report{Left: 1, OutOfOrder: 1}, "out of order: " + msgID(3) + ";left at"},
		"departure after its late row":       {withDeparture(1, 1, stored(-1, 2, 3, 4, 5, 6)), audit.Report{Late: 1, Left: 1, OutOfOrder: 1}, "out of order: " + msgID(1) + ";left at"},
		"departure, and the row lost":        {withDeparture(3, 2, stored(1, 2, 4, 5, 6)), audit.Report{Left: 1, Missing: 1}, ""},
		"departure without a row":            {withDeparture(9, 2, stored(1, 2, 3, 4, 5, 6)), audit.Report{Extra: 1}, ""},
		"without an id":                      {append(stored(1, 2, 3, 4, 5, 6), audit.Message{Sequence: 7, Subject: "s"}), audit.Report{Extra: 1}, `extra: "" at 7 on "s"`},
		"lost, duplicate and swapped":        {stored(3, 1, 2, 2, 4, 6), audit.Report{Missing: 1, Duplicate: 1, OutOfOrder: 1}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			ledger := committed(t)
			for _, m := range c.messages {
				ledger.Store(m)
			}
			got := ledger.Report()
			c.want.Committed, c.want.Stored = 6, len(c.messages)
			if counts(got) != counts(c.want) {
				t.Errorf("got  %s\nwant %s", got.String(), counts(c.want))
			}
			faults := c.want.Missing + c.want.Extra + c.want.Duplicate + c.want.OutOfOrder
			if got.Clean() != (faults == 0) {
				t.Errorf("Clean is %v with %d faults", got.Clean(), faults)
			}
			isExample := func(s string) bool { return strings.HasPrefix(s, c.example) }
			if c.example != "" && !slices.ContainsFunc(got.Examples, isExample) {
				t.Errorf("examples %q, want %q", got.Examples, c.example)
			}
		})
	}
}

// counts returns the report without its examples.
func counts(r audit.Report) string {
	line, _, _ := strings.Cut(r.String(), "\n")
	return line
}

func TestMessageUnderAnotherAggregateIsMisplaced(t *testing.T) {
	ledger := committed(t)
	for i, m := range stored(1, 2, 3, 4, 5, 6) {
		if i == 2 {
			m.AggregateID = "B"
		}
		if i == 3 {
			m.AggregateType = "invoice"
		}
		ledger.Store(m)
	}
	got := ledger.Report()
	if got.Misplaced != 2 || got.Clean() {
		t.Errorf("misplaced %d, clean %v, want 2 and not clean", got.Misplaced, got.Clean())
	}
}

func TestExamplesAreLimitedPerKind(t *testing.T) {
	ledger := committed(t)
	for i := range 100 {
		ledger.Store(audit.Message{Sequence: uint64(i + 1), ID: "x"})
	}
	for range 2 { // a second call returns the same
		got := ledger.Report()
		if len(got.Examples) != 10 || got.Extra != 100 || got.Missing != 6 {
			t.Errorf("%d examples, extra %d, missing %d, want 10, 100 and 6", len(got.Examples), got.Extra, got.Missing)
		}
	}
}

func TestSecondRowWithTheSameIDIsRefused(t *testing.T) {
	ledger := committed(t)
	if err := ledger.Commit(msgID(1), "another"); err == nil {
		t.Error("a second row with the same id was accepted")
	}
}

// Rows older than the slot are marked as late, but are published first and in order. So an initial
// copy in the wrong order is a fault.
func TestInitialRowsAreLateAndCheckedForOrder(t *testing.T) {
	ledger := committed(t)
	for _, m := range stored(3, 1, 2, 4, 5, 6) {
		m.Late = "initial"
		ledger.Store(m)
	}
	if r := ledger.Report(); r.OutOfOrder != 1 || r.Late != 6 || r.Missing != 0 {
		t.Fatal(r.String())
	}
}

// Other programs may publish to the stream. Only messages that claim to be from this source and have no row are extra.
func TestForeignMessagesAreNotExtra(t *testing.T) {
	all := append(stored(1, 2, 3, 4, 5, 6),
		audit.Message{Subject: "no headers"},
		audit.Message{ID: "an id of another kind"},
		audit.Message{ID: "other/public.outbox/1", Marked: true},                            // from the bridge of another source
		audit.Message{ID: "app2/public.outbox/1", Marked: true},                             // another source, whose name begins with ours
		audit.Message{ID: "app/public.outbox/99", Marked: true},                             // invented
		audit.Message{ID: "app/public.outbox/98"},                                           // invented, without Tidegate headers
		audit.Message{Marked: true},                                                         // invented, without an id
		audit.Message{ID: msgID(1), AggregateType: "order", AggregateID: "A", Marked: true}, // duplicate
	)
	ledger := committed(t)
	ledger.Source = "app"
	for i, m := range all {
		m.Sequence = uint64(i + 1)
		ledger.Store(m)
	}
	got := ledger.Report()
	if got.Foreign != 4 || got.Extra != 3 || got.Duplicate != 1 || got.Missing != 0 {
		t.Errorf("foreign 4, extra 3 and duplicate 1 were planted: %s", got.String())
	}
}

func TestParkedRowsAreLateAndCheckedForOrder(t *testing.T) {
	ledger := committed(t)
	all := stored(1, 2, -5, 4, -3, 6)
	for i, m := range all {
		m.Sequence = uint64(i + 1)
		if m.Late != "" {
			m.Late = "parked"
		}
		ledger.Store(m)
	}
	if r := ledger.Report(); r.OutOfOrder != 1 || r.Late != 2 || r.Missing != 0 {
		t.Errorf("one parked row is after a later one: %s", r.String())
	}
}
