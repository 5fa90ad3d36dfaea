package pgsession_test

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestBalancerIsRefusedOnlyIfAStandbyAnswers(t *testing.T) {
	s := env.New(t, env.Options{})
	standby := s.AddStandby(t)
	for _, c := range []struct {
		name, url, readOnly string
		want                error
	}{
		{"a primary", s.URL, "off", nil},
		{"a primary whose transactions are read-only by default", s.URL, "on", nil},
		{"a standby", standby.URL("postgres"), "off", pgsession.ErrBalanced},
	} {
		conn := testkit.Connect(t, c.url)
		if _, err := conn.Exec(t.Context(), "SET default_transaction_read_only = "+c.readOnly); err != nil {
			t.Fatal(err)
		}
		for _, pooled := range []bool{false, true} {
			if err := pgsession.RefuseBalancer(t.Context(), conn.PgConn(), "a proxy's port", pooled); !errors.Is(err, c.want) {
				t.Errorf("%s, pooled %t: got %v, want %v", c.name, pooled, err, c.want)
			}
		}
	}
}

func TestTheProbesForABalancerTravelTogetherExceptThroughAPooler(t *testing.T) {
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	for server, want := range map[string]int64{direct: 1, testkit.PgBouncer(t, direct): 8} {
		var requests, probes atomic.Int64
		proxy, url := testkit.ProxyURL(t, server)
		proxy.BeforeSending(func(data []byte) {
			n := int64(bytes.Count(data, []byte("in_hot_standby")))
			probes.Add(n)
			requests.Add(min(n, 1))
		})
		conn := testkit.Connect(t, url)
		if err := pgsession.Detect(t.Context(), conn.PgConn()); err != nil || probes.Load() != 8 || requests.Load() != want {
			t.Errorf("sent %d probes in %d requests, want 8 in %d: %v", probes.Load(), requests.Load(), want, err)
		}
		var next int
		if err := conn.QueryRow(t.Context(), "SELECT 7", pgx.QueryExecModeExec).Scan(&next); err != nil || next != 7 {
			t.Errorf("the next statement has returned %d: %v", next, err)
		}
	}
}
