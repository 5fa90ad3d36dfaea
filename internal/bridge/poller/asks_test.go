package poller_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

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
