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

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/state"
)

// hasPublished lets a bridge publish a row, and stops it. A further row waits for the restart.
func (e *pollEnv) hasPublished() {
	e.t.Helper()
	first := e.start(pollConfig)
	first.awaitReady()
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
	noError(e.t, first.stop())
	e.insertInto("outbox", 2)
}

// restartHeld starts a bridge whose question for other sources reaches PostgreSQL only after it has examined its outbox.
func (e *pollEnv) restartHeld(config string) *bridge {
	examined := make(chan struct{})
	release := sync.OnceFunc(func() { close(examined) })
	postgres, url := testkit.ProxyURL(e.t, e.role.URL)
	postgres.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("row_security_active(c.oid)")) {
			release()
		}
		if bytes.Contains(data, []byte("pg_stat_clear_snapshot")) {
			<-examined
		}
	})
	b := e.start(strings.Replace(config, "{{.PG}}", url, 1))
	e.t.Cleanup(release)
	return b
}

func TestARestartPreparesItsSessionWhileItAsksForOtherSources(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	e.hasPublished()
	e.restartHeld(pollConfig + "monitor: {interval: 1h}\n").awaitReady() // a count of the backlog would examine the outbox too
	e.WantEvents("outbox", "1 2")
}

func TestARestartThatFindsAnotherSourceHasChangedNothing(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]func(*pollEnv) *bridge{
		"as before": func(e *pollEnv) *bridge { return e.restartHeld(pollConfig) },
		"with another stream": func(e *pollEnv) *bridge {
			config := strings.NewReplacer("name: OUTBOX", "name: OTHER", "stream: OUTBOX", `stream: OTHER, subject: "other.{aggregate_id}"`).Replace(pollConfig)
			e.grant(config)
			return e.start(config)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newPollEnv(t)
			e.hasPublished()
			// The rival is visible while it asks. It judges answers by its first entry, so none of them ends its question.
			rival := owner.Poller{Source: "staging", Token: "other", Tables: []owner.Polled{
				{Table: "public.outbox", Only: "others"}, {Table: "public.outbox", Only: "map[]", Mark: "published_at"},
			}}
			sql := testkit.Connect(t, e.URL)
			defer retry.InBackground(t.Context(), func(ctx context.Context) {
				_, _ = rival.Ask(ctx, sql, time.Hour)
			})()
			const asking = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tidegate:other:staging')"
			testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, e.URL, asking) }, "the rival asks")

			before := state.Of(t, "", e.JS)
			if err := restart(e).wait(); err == nil || !strings.Contains(err.Error(), "polls the same rows") {
				t.Errorf("the restart has ended with %v", err)
			}
			if changed := state.Diff(before, state.Of(t, "", e.JS)); changed != "" {
				t.Errorf("the refused restart has changed:\n%s", changed)
			}
		})
	}
}

func TestACountOfTheBacklogAsksOnceForManyOutboxes(t *testing.T) {
	t.Parallel()
	const tenants = 12
	e := newPollEnv(t)
	config := e.withTenants(tenants)
	e.insertInto("t1", 1)
	e.insertInto("t12", 1)
	var requests atomic.Int64
	postgres, url := testkit.ProxyURL(t, e.role.URL)
	postgres.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("pg_stat_get_dead_tuples")) {
			requests.Add(1)
		}
	})
	src, err := source.New(e.load(strings.Replace(config, "{{.PG}}", url, 1)), slog.New(slog.DiscardHandler))
	noError(t, err)
	sql, err := src.ConnectSQL(t.Context(), "test")
	noError(t, err)
	defer source.CloseSQL(t.Context(), sql)

	backlog, unread, err := new(polled.Counter).CountSource(t.Context(), sql, src)
	if backlog.Rows != 2 || unread != nil || err != nil || requests.Load() >= tenants {
		t.Errorf("counted %v rows with %d requests: %v, %v", backlog.Rows, requests.Load(), unread, err)
	}
	var timeout string
	if err := sql.QueryRow(t.Context(), "SHOW lock_timeout").Scan(&timeout); timeout == "10ms" || err != nil {
		t.Errorf("the count has left lock_timeout at %s: %v", timeout, err)
	}
}

func TestAFirstStartAsksOnceForTheMarksOfAllOutboxes(t *testing.T) {
	t.Parallel()
	const tenants = 12
	e := newPollEnv(t)
	config := strings.Replace(e.withTenants(tenants), "interval: 1s", "interval: 1h", 1)
	var described, searched atomic.Int64
	postgres, url := testkit.ProxyURL(t, e.role.URL)
	postgres.BeforeSending(func(data []byte) {
		described.Add(int64(bytes.Count(data, []byte("WITH RECURSIVE typed"))))
		if bytes.Contains(data, []byte(`SELECT EXISTS (SELECT FROM "public"."t`)) {
			searched.Add(1)
		}
	})
	e.start(strings.Replace(config, "{{.PG}}", url, 1)).awaitReady()
	if described.Load() >= tenants || searched.Load() >= tenants {
		t.Errorf("%d outboxes were described with %d requests, and searched for marks with %d", tenants, described.Load(), searched.Load())
	}
}
