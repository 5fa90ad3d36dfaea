package faults_test

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// reportPath is the report of the last long run.
const reportPath = "../../docs/faults.md"

// page collects the results of the faults, one line each.
type page struct {
	settings

	mu    sync.Mutex
	began time.Time
	cells map[cell]string
}

type cell struct {
	fault string
	mode  env.Mode
}

func newPage(f settings) *page {
	return &page{settings: f, began: time.Now(), cells: map[cell]string{}}
}

func (p *page) set(x fault, mode env.Mode, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cells[cell{x.name, mode}] = text
}

// write logs a fault's result, and keeps it for the report.
func (p *page) write(t *testing.T, x fault, mode env.Mode, o result) {
	t.Helper()
	r := o.report
	t.Logf("%s, %s: rounds %d, committed %d, missing %d, extra %d, duplicate %d, out of order %d, late %d, longest recovery %.1f s, peak memory %d MiB",
		x.name, mode, o.rounds, r.Committed, r.Missing, r.Extra, r.Duplicate, r.OutOfOrder, r.Late, o.recovery.Seconds(), o.peak>>20)
	text := fmt.Sprintf("%d/%d/%d/%d of %d, %.1f s, %d MiB", r.Missing, r.Extra, r.Duplicate, r.OutOfOrder, r.Committed, o.recovery.Seconds(), o.peak>>20)
	if t.Failed() {
		text = "**failed**: " + text
	}
	p.set(x, mode, text)
}

// finish writes the report to the path in FAULTS_DOC if that is set.
func (p *page) finish(t *testing.T) {
	t.Helper()
	path := os.Getenv("FAULTS_DOC")
	if path == "" {
		return
	}
	if err := os.WriteFile(path, []byte(p.text(t)), 0o644); err != nil { //nolint:gosec // a page to be read
		t.Fatal(err)
	}
}

func (p *page) table() string {
	var out strings.Builder
	out.WriteString("| Fault | What happens | Slot | Polling, `mark` | Polling, `delete` |\n|---|---|---|---|---|\n")
	for _, x := range all() {
		fmt.Fprintf(&out, "| %s | %s |", x.name, x.description)
		for _, mode := range env.Modes() {
			text := cmp.Or(p.cells[cell{x.name, mode}], "not run")
			if why := x.except[mode]; why != "" {
				text = "does not apply: " + why
			}
			fmt.Fprintf(&out, " %s |", text)
		}
		out.WriteString("\n")
	}
	return out.String()
}

// pageText has ´ in place of backquotes.
const pageText = `# What was broken, and what was lost

tidegate is tested by breaking the bridge, PostgreSQL, NATS and the network at random moments. Meanwhile, several connections commit, roll
back, and keep transactions open. Outages last longer than the stream's duplicate window of 2 s, so JetStream's deduplication cannot hide a
mistake. Afterwards, every committed row is compared with the whole stream.

## One fault at a time

Each result shows the events that are **missing/invented/stored twice/out of order**, the committed rows, the longest time from the fault's end to
the next message, and the bridge's peak memory. Where a stream or bucket is deleted or purged, its content counts as stored. A row that is published
again and marked ´Tidegate-Late´ may follow later ones. Where a size is a range, ´ROUNDS=1´ uses the smallest and ´ROUNDS=3´ the largest.

Made by ´make faults ROUNDS=%d SEED=%d´ on %s, in %s, with PostgreSQL %s, nats-server %s, nats.go %s, %s.

%s
## Overlapping faults

´make chaos´ runs 20 seeds with a slot and 20 with polling, on one nats-server and on three. For 25 s, two bridges are killed and frozen, their
connections are cut or silent, and PostgreSQL and NATS are killed. Meanwhile, parked rows are retried and discarded, and ´tidegate maintain´ and an
inbox run. Every committed row that was not discarded must then be in the stream and in the consumer's table, once and in order. NATS is
not killed during a change of the stream's settings: nats-server can lose the stream then, which ends the bridge with exit code 6.

The same seeds run in a hosted profile: no superuser, TLS, a password that changes every 3 s, PgBouncer in transaction mode, and a NATS account with
[limits](providers.md#hosted-nats) behind a leaf node. An application that shares the pool must never see its settings change.
`

// text returns the whole page.
func (p *page) text(t *testing.T) string {
	t.Helper()
	postgres := testkit.Value[string](t, testkit.SharedPostgres(t).URL("postgres"), "SELECT split_part(current_setting('server_version'), ' ', 1)")
	server := testkit.NATS(t).Connect(t).ConnectedServerVersion()
	return fmt.Sprintf(strings.ReplaceAll(pageText, "´", "`"), p.rounds, p.seed, time.Now().UTC().Format(time.DateOnly), time.Since(p.began).Round(time.Second),
		postgres, server, nats.Version, runtime.Version(), p.table())
}

// TestEveryFaultIsInTheReport checks that the report names exactly the faults that exist.
func TestEveryFaultIsInTheReport(t *testing.T) {
	text, err := os.ReadFile(reportPath)
	if err != nil {
		t.Fatal(err)
	}
	reported := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \|`).FindAllStringSubmatch(string(text), -1) {
		reported[m[1]] = true
	}
	delete(reported, "Fault") // the heading
	for _, x := range all() {
		if !reported[x.name] {
			t.Errorf("%s is not in the report: run `make faults`", x.name)
		}
		delete(reported, x.name)
	}
	for name := range reported {
		t.Errorf("the report has %s, which is not a fault any more", name)
	}
}
