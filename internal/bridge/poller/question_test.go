package poller_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/state"
	"github.com/tidegate-cdc/tidegate/publish"
)

// hasPublished lets a bridge publish a row, and stops it. A further row waits for the restart.
func (e *pollEnv) hasPublished(config string) {
	e.t.Helper()
	first := e.start(config)
	first.awaitReady()
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
	noError(e.t, first.stop())
	e.insertInto("outbox", 2)
}

// heldQuestion keeps a restart's question for other sources from reaching PostgreSQL until release is called.
type heldQuestion struct {
	url     string
	release func()
	// asked counts the questions that were sent, and settings the workers that have got their settings.
	asked, settings atomic.Int64
}

func (e *pollEnv) holdQuestion() *heldQuestion {
	released := make(chan struct{})
	postgres, url := testkit.ProxyURL(e.t, e.role.URL)
	h := &heldQuestion{url: url, release: sync.OnceFunc(func() { close(released) })}
	postgres.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("SET lock_timeout = '250ms'")) {
			h.settings.Add(1)
		}
		if bytes.Contains(data, []byte("pg_advisory_xact_lock_shared")) {
			h.asked.Add(1)
			<-released
		}
	})
	return h
}

// awaitWorkers waits until both workers are open that do not need the connection of the question.
func (h *heldQuestion) awaitWorkers(t *testing.T) {
	t.Helper()
	t.Cleanup(h.release)
	testkit.Eventually(t, 20*time.Second, func() bool { return h.settings.Load() >= 2 }, "two workers are open")
}

func TestARestartOpensItsWorkersWhileItAsksForOtherSources(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	e.hasPublished(pollConfig)
	before := state.Of(t, "", e.JS)
	held := e.holdQuestion()
	e.start(strings.Replace(pollConfig, "{{.PG}}", held.url, 1))
	held.awaitWorkers(t)
	if changed := state.Diff(before, state.Of(t, "", e.JS)); changed != "" {
		t.Errorf("during its question, the restart has changed:\n%s", changed)
	}
	held.release()
	e.WantEvents("outbox", "1 2")
}

// NATS may have gone back meanwhile, so what the restart has read from it may be wrong.
func TestARestartThatLosesNATSDuringItsQuestionWritesOnlyAfterANewOne(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	e.hasPublished(pollConfig)
	held := e.holdQuestion()
	nats, url := testkit.ProxyURL(t, e.NATS.BridgeURL())
	nats.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("PUB $KV."+publish.ParkedBucket)) && held.asked.Load() < 2 {
			t.Errorf("after the first question, the restart has sent %q", data)
		}
	})
	b := e.start(strings.NewReplacer("{{.PG}}", held.url, "{{.NATS}}", url).Replace(pollConfig))
	held.awaitWorkers(t)
	nats.Cut()
	testkit.Eventually(t, time.Minute, func() bool { link := b.Resources.Link.State(); return link.Drops > 0 && link.Up }, "NATS is back")
	held.release()
	e.WantEvents("outbox", "1 2")
}

// addRival shows another source that polls the rows of config. It has the token of that source, so a question for two outboxes does not
// end at its answer, and the steps beside the question get all its time.
func (e *pollEnv) addRival(config string) {
	t := e.t
	src, err := source.New(e.load(config), slog.New(slog.DiscardHandler))
	noError(t, err)
	conn, err := src.DialNATS(t.Context(), publish.Hooks{})
	noError(t, err)
	defer conn.Close()
	rival, err := records.Of(src, conn).AsPoller(t.Context())
	noError(t, err)
	rival.Source = "staging"

	sql := testkit.Connect(t, e.URL)
	t.Cleanup(retry.InBackground(t.Context(), func(ctx context.Context) { _, _ = rival.Ask(ctx, sql, time.Hour) }))
	const asking = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'tidegate:%:staging')"
	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, e.URL, asking) }, "the rival shows itself")
}

func TestARestartThatFindsAnotherSourceHasChangedNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sql     string
		replace []string
	}{
		"as before":              {},
		"with a new stream":      {replace: []string{"streams: [", "streams: [{name: OTHER}, ", "t1, stream: OUTBOX", `t1, stream: OTHER, subject: "other.{aggregate_id}"`}},
		"with a new subject":     {replace: []string{"t1, stream: OUTBOX", `t1, stream: OUTBOX, subject: "other.{aggregate_id}"`}},
		"with a row to look for": {sql: "UPDATE outbox SET published_at = now() WHERE published_at IS NULL"},
		"with a takeover": {
			sql:     "CREATE TABLE t2 (LIKE outbox INCLUDING ALL)",
			replace: []string{"outboxes: [", "outboxes: [{table: public.t2, stream: OUTBOX, published: {column: published_at}}, "},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newPollEnv(t)
			config := e.withTenants(1)
			e.hasPublished(config)
			e.addRival(config)
			testkit.Exec(t, e.URL, c.sql)
			config = strings.NewReplacer(c.replace...).Replace(config)
			e.grant(config)

			before := state.Of(t, "", e.JS)
			if err := e.start(config).wait(); err == nil || !strings.Contains(err.Error(), "polls the same rows") {
				t.Errorf("the restart has ended with %v", err)
			}
			if changed := state.Diff(before, state.Of(t, "", e.JS)); changed != "" {
				t.Errorf("the refused restart has changed:\n%s", changed)
			}
		})
	}
}
