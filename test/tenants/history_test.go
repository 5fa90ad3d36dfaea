package tenants_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// The duplicate window is short, so that the server does not hide a row that is published twice.
const config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
nats: {url: "{{.NATS}}"}
outboxes:
`

// batchRows is poll.batch. It is small, so that a backlog takes many passes.
const batchRows = 10

// history is the run of one seed.
type history struct {
	testing.TB
	*env.System
	plan

	// instances are those of the tested program that have not been seen to end, the oldest first.
	instances []*instance
	// beside is the poller of POLLER, or nil. Only its messages are judged.
	beside  *instance
	started []*instance

	begun   []trouble
	unlocks []func()

	application *pgx.Conn
	rows        []row
	stream      *arrivals
	story       []string
}

// unlogged keeps the ends of the servers' and instances' logs out of the output of a failure.
type unlogged struct{ testing.TB }

func (unlogged) Logf(string, ...any) {}

func outboxLine(tenant int) string {
	return fmt.Sprintf("  - {table: %s, subject: \"outbox.t%d.{aggregate_id}\"}\n", tableOf(tenant), tenant)
}

func newHistory(t *testing.T, seed uint64) *history {
	p := draw(seed)
	o := env.Options{Mode: p.mode, Config: config}
	for tenant := range p.tenants {
		o.Config += outboxLine(tenant)
		o.Setup += fmt.Sprintf("CREATE SCHEMA t%d; CREATE TABLE %s (LIKE public.outbox INCLUDING ALL);", tenant, tableOf(tenant))
	}
	return openHistory(t, p, o, p, seed)
}

// openHistory starts the servers. drawn describes what the seed has drawn.
func openHistory(t *testing.T, p plan, o env.Options, drawn fmt.Stringer, seed uint64) *history {
	h := &history{TB: t, plan: p}
	t.Log(drawn)
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h.System = env.New(unlogged{t}, o)
	h.Config = strings.Replace(h.Config, "poll: {", fmt.Sprintf("poll: {batch: %d, max_delay: 200ms, ", batchRows), 1)
	h.application = testkit.Connect(t, h.URL)

	t.Cleanup(func() { h.keepStory(drawn, seed) })
	return h
}

// prepare starts the source, and lets it publish a row of each outbox.
func (h *history) prepare() {
	first := h.start()
	h.AwaitActive(h, first.Process)
	if path := os.Getenv("POLLER"); path != "" && h.mode.Polls() {
		h.beside = h.launch(testkit.ProgramAt(h, path))
		h.AwaitActive(h, h.beside.Process)
	}

	h.stream = watch(h, h.JS)
	for tenant := range h.tenants {
		h.write(tenant)
	}
	h.awaitStored(h.rows)
}

// take carries out a step, and checks what follows.
func (h *history) take(s step) {
	h.tell("STEP: %s", s)
	if s.ending != "" {
		h.end(s.ending, false)
	}
	if s.trouble.kind != "" {
		h.begin(s.trouble)
	}
	if s.second || s.ending != "" {
		h.start()
	}
	h.judge()
}

// finish waits for all rows, and audits the stream once nothing can be added to it.
func (h *history) finish() {
	for tenant := range h.tenants {
		if !h.has(trouble{dropped, tenant}) {
			h.write(tenant)
		}
	}
	h.awaitStored(h.rows)
	h.awaitReady()
	h.end(stopped, true)
	if h.beside != nil && h.beside.Running() {
		h.beside.Kill(h)
	}
	h.checkRows()
}

func (h *history) tell(format string, args ...any) {
	h.story = append(h.story, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// keepStory prints what has happened in a failed history. If LOGS names a folder, it also saves that there, with the logs of all instances.
func (h *history) keepStory(drawn fmt.Stringer, seed uint64) {
	if !h.Failed() {
		return
	}
	text := strings.Join(h.story, "\n")
	h.Logf("repeat it with SEED=%d SEEDS=1\n%s", seed, text)

	if dir := os.Getenv("LOGS"); dir != "" {
		for _, i := range h.started {
			text += fmt.Sprintf("\n\n%s:\n%s", i, i.lastLog)
		}
		h.must(os.MkdirAll(dir, 0o755)) // it may create bin, which the user postgres has to enter
		h.must(os.WriteFile(filepath.Join(dir, filepath.Base(h.Name())+".log"), fmt.Appendln(nil, drawn.String()+"\n"+text), 0o600))
	}
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}
