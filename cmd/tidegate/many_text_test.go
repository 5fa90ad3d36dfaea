package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

const listsEachTable = "With --json, this command lists each table."

// printedBy returns what show prints into a pipe.
func printedBy(show func(*screen.Screen)) string {
	var text strings.Builder
	out, _, _ := screen.New(&text, &text)
	show(out)
	return text.String()
}

// wantOnce fails unless the text has each part exactly once.
func wantOnce(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if n := strings.Count(text, part); n != 1 {
			t.Errorf("%q is printed %d times:\n%s", part, n, text)
		}
	}
}

// planOfMany prints the plan for a lost stream. Outbox o<i> lacks missing(i) rows, and all tables but p1 have the same problem.
func planOfMany(n int, yes bool, missing func(i int) int64) string {
	r := &recovery.Recovery{}
	r.State = incident.State{Slot: incident.Free, Counted: true, Streams: []incident.Stream{{Name: "S", Missing: true, Create: true}}}
	for i := 1; i <= n; i++ {
		r.State.Outboxes = append(r.State.Outboxes, incident.Outbox{Table: fmt.Sprint("o", i), Stream: "S", Kept: true, Missing: missing(i)})
		r.State.Tables = append(r.State.Tables, incident.Table{Name: fmt.Sprint("p", i), Stream: "S", Problem: "it has no key", Fix: "add one"})
	}
	r.State.Tables[0].Problem = "it is gone"
	r.Plan = incident.Make(&r.State)
	return printedBy(func(out *screen.Screen) {
		text := &planText{out: out, yes: yes}
		text.printVerdict(r)
		text.printDetails(r)
	})
}

func TestRecoverSaysOnceWhatIsTheSameForManyTables(t *testing.T) {
	growing := func(i int) int64 { return int64(i + 1) }
	wantOnce(t, planOfMany(12, false, growing),
		"A table is not published: p1: it is gone.",
		"Tables are not published: p2, p3, p4 and 8 more tables. For each of them: it has no key.",
		"Stream S lacks 90 rows of o12, o11, o10 and 9 more tables.",
		"already deleted from o1, o2, o3 and 9 more tables,",
		"- 90 rows of o12, o11, o10 and 9 more tables, under the same message id",
		"the rows that the streams lack (90 in all)",
		"takes a snapshot of p1\n", "takes a snapshot of p2, p3, p4 and 8 more tables\n", listsEachTable)
	wantOnce(t, planOfMany(12, false, func(int) int64 { return 1 }), "- 1 row of each of o1, o2, o3 and 9 more tables,", "under the same message id")

	wantOnce(t, planOfMany(12, true, growing), "already deleted from o1, o2, o3, o4, o5, o6, o7, o8, o9, o10, o11 and o12,")
	wantOnce(t, planOfMany(2, false, growing), "lacks 2 rows of o1.", "lacks 3 rows of o2.", "(o1: 2, o2: 3)")
}

func TestVerifyKeepsAnOddTableApart(t *testing.T) {
	found := &missing.Found{}
	f := &verifyFlags{list: new(bool), gap: func() *records.OpenGap { return nil }}
	for i := 1; i <= 12; i++ {
		found.Tables = append(found.Tables, missing.Counts{Table: fmt.Sprint("o", i), Stream: "S", Rows: int64(i), Messages: int64(i)})
		f.tables = append(f.tables, fmt.Sprint("p", i))
	}
	f.leftOut = append([]string{"emptied"}, f.tables...)
	found.Tables[4].Missing = 1
	found.Tables[5].Parked = 2
	found.Tables[6].Stream = "OTHER"
	found.Tables[7].Rows = 0
	// This also moves found to the heap, where the program has it. On the stack, Go 1.26.8 finds Before and After unequal once the stack has grown.
	t.Logf("compared: %+v", found)

	text := printedBy(func(out *screen.Screen) {
		f.settings = &settings{out: out}
		f.printText(&verify.Repaired{Before: found, After: found}, &findings{})
	})
	wantOnce(t, text,
		"Compared o1, o2, o3 and 5 more tables (52 rows) with stream S (52 messages)",
		"Compared o5 (", "Compared o6 (", "Compared o7 (", "Compared o8 (",
		"left out: emptied: the application", "left out: p1, p2, p3 and 9 more tables: a table keeps no history", listsEachTable)
}

func TestStatusSaysOnceWhatIsTheSameForManyTables(t *testing.T) {
	st := &status.Summary{}
	st.Facts.Now = time.Now()
	st.Facts.Config = &config.Config{}
	st.Facts.Bridge = &slotmonitor.Bridge{Role: "standby", Holder: "pid 7 (tidegate_tidegate)"}
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for i := range 12 {
		st.Verified = append(st.Verified, records.Verification{Table: fmt.Sprint("o", i), Rows: 2, UpTo: noon.Add(-time.Duration(i) * time.Minute)})
		table := changes.Status{Table: fmt.Sprint("p", i), State: changes.Streaming, LastCopy: &changes.Progress{Why: "first start", Rows: int64(i)}}
		switch {
		case i == 0:
			table.State, table.Copy = changes.Copying, &changes.Progress{Why: "asked", Rows: 5, Estimate: 9}
		case i <= 3:
			table.State, table.Problem = changes.Suspended, "it has no key"
		case i == 4:
			table.State, table.Problem = changes.Suspended, "it is gone"
		}
		st.Facts.Tables = append(st.Facts.Tables, table)
	}
	st.Verified[0].NotCompared = 3
	for _, run := range []string{"a", "b", "c"} {
		problem := health.Problem{What: health.ProblemCopy + " " + run, Why: "run " + run + " waits", Since: noon}
		st.Facts.Bridge.Degraded = append(st.Facts.Bridge.Degraded, problem)
	}

	wantOnce(t, printedBy(func(out *screen.Screen) { printStatus(out, st, "", "", false) }),
		"Changes of p1, p2 and p3 are not published.", "it has no key", "Changes of table p4 are not published.",
		"The snapshot of a table does not advance.", "run a waits", "run c waits",
		"standby, waiting for the active bridge or a recovery, whose walsender has pid 7 (tidegate_tidegate)",
		"o0: 2 new rows were found", "o1, o2, o3 and 8 more tables: 22 new rows were found in the stream, up to 2026-01-01T11:49:00Z or later",
		"p0: copying, the snapshot has read 5 of about 9 rows (asked)",
		"p1, p2, p3 and p4: suspended",
		"p5, p6, p7 and 4 more tables: streaming, their last snapshots read 56 rows in all (first start)", listsEachTable)
}
