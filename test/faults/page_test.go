package faults_test

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// page collects the results of the faults, one line each.
type page struct {
	settings

	mu       sync.Mutex
	cells    map[cell]string
	rows     map[string]int           // by fault
	recovery map[string]time.Duration // by fault
	peak     int64
}

// passed is the text of a cell whose run has found nothing wrong.
const passed = "passed"

type cell struct {
	fault string
	mode  env.Mode
}

func newPage(f settings) *page {
	return &page{settings: f, cells: map[cell]string{}, rows: map[string]int{}, recovery: map[string]time.Duration{}}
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
	text := passed
	if t.Failed() || r.Missing+r.Extra+r.Duplicate+r.OutOfOrder > 0 {
		text = fmt.Sprintf("**failed** (%d missing, %d invented, %d stored twice, %d out of order)", r.Missing, r.Extra, r.Duplicate, r.OutOfOrder)
	}
	p.set(x, mode, text)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rows[x.name] += r.Committed
	p.recovery[x.name], p.peak = max(p.recovery[x.name], o.recovery), max(p.peak, o.peak)
}

// finish writes the report to the path in FAULTS_DOC if that is set, and every fault has run.
func (p *page) finish(t *testing.T) {
	t.Helper()
	path := os.Getenv("FAULTS_DOC")
	if path == "" || !p.isComplete() {
		return
	}
	if err := os.WriteFile(path, []byte(p.text(t)), 0o644); err != nil { //nolint:gosec // a page to be read
		t.Fatal(err)
	}
}

func (p *page) isComplete() bool {
	for _, x := range all() {
		for _, mode := range env.Modes() {
			if x.except[mode] == "" && p.cells[cell{x.name, mode}] == "" {
				return false
			}
		}
	}
	return true
}

func (p *page) table() string {
	var out strings.Builder
	out.WriteString("|Fault|Passed with|Rows|Recovery, s|\n|---|---|--:|--:|\n")
	for _, x := range all() {
		fmt.Fprintf(&out, "|%s| %s| %d| %.1f|\n", x.name, p.outcomes(x), p.rows[x.name], p.recovery[x.name].Seconds())
	}
	return out.String()
}

// outcomes lists the modes to which a fault applies, with the result of each that has not passed.
func (p *page) outcomes(x fault) string {
	var list []string
	for _, mode := range env.Modes() {
		if x.except[mode] != "" {
			continue
		}
		text := mode.String()
		if outcome := p.cells[cell{x.name, mode}]; outcome != passed {
			text += " " + outcome
		}
		list = append(list, text)
	}
	return strings.Join(list, ", ")
}

// pageText has ´ in place of backquotes.
const pageText = `# Tested faults

The bridge, PostgreSQL, NATS and the network are broken at random moments, under load. Outages outlast the stream's duplicate window, so
JetStream cannot hide a mistake. Afterwards, every committed row is compared with the whole stream.

## One fault at a time

A run passes only if **no event is missing, invented, stored twice or out of order**. Each fault runs wherever it can apply: with a slot, and with
polling that marks or deletes rows (´slot´, ´mark´ and ´delete´). A run that has not passed is shown in bold.

Rows are summed over the runs. Recovery is the longest time from the fault's end to the next message. R3 is a cluster of three servers.

After exit code 6, the bridge continues with ´tidegate accept´. What a deleted or purged stream held counts as stored, and a repaired row may follow
later ones. [The tests](../test/faults) describe each fault.

Made by ´make faults ROUNDS=%d SEED=%d´ with PostgreSQL %s and nats-server %s. A bridge used at most %d MiB.

%s
## Overlapping faults

In ´make chaos´, two bridges are killed, frozen and disconnected, and PostgreSQL and NATS are killed. Meanwhile, parked rows are retried and discarded,
and ´tidegate maintain´ and an inbox run. Every other row must reach the stream and the consumer's table, once and in order. NATS is not killed
while a stream's settings change: it can lose the stream then.

[Its variants](../test/suites.md#chaos) cover a slot, polling, hosted services and published tables.
`

// text returns the whole page.
func (p *page) text(t *testing.T) string {
	t.Helper()
	postgres := testkit.Value[string](t, testkit.SharedPostgres(t).URL("postgres"), "SELECT split_part(current_setting('server_version'), ' ', 1)")
	server := testkit.NATS(t).Connect(t).ConnectedServerVersion()
	return fmt.Sprintf(strings.ReplaceAll(pageText, "´", "`"), p.rounds, p.seed, postgres, server, p.peak>>20, p.table())
}
