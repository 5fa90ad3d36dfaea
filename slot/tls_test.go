package slot

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestInterruptedReadsDoNotCorruptATLSStream interrupts reads thousands of times a second while rows arrive.
func TestInterruptedReadsDoNotCorruptATLSStream(t *testing.T) {
	testkit.Long(t)
	certs := testkit.NewCerts(t, "postgres")
	pg := testkit.Postgres(t, testkit.PGTLS(certs))
	c := newSlot(t, pg)
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, c.URL, `SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()`)
	}, "TLS is on")
	rec := &recorder{confirms: true}
	r := startSession(t, c, rec)
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	for range 3 {
		group.Go(func() {
			tick := time.NewTicker(200 * time.Microsecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				<-tick.C
				r.interrupt()
				r.Confirm(r.Progress().Received)
			}
		})
	}
	const rows = 3000
	for i := range 10 {
		testkit.Exec(t, c.URL, `INSERT INTO outbox (payload) SELECT $1::int * 300 + i || repeat('x', i) FROM generate_series(0, 299) i`, i)
	}
	got := awaitRows(t, rec, rows)
	cancel()
	group.Wait()
	for i, row := range got {
		want := fmt.Sprint(i) + strings.Repeat("x", i%300)
		if row != want[:min(len(want), 100)] {
			t.Fatalf("row %d is %q", i, row)
		}
	}
	r.stop(t)
}

func TestFailedTLSNegotiationIsRefused(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	c.ReplicationURL = c.URL + "&sslmode=require"
	if !strings.Contains(c.URL, "?") {
		c.ReplicationURL = c.URL + "?sslmode=require"
	}
	c.ReplicationURL = strings.Replace(c.ReplicationURL, "sslmode=disable&", "", 1)
	_, err := Connect(t.Context(), c)
	var refused *RefusedError
	if !errors.As(err, &refused) || !strings.Contains(Explain(err), "ssl = on") || Transient(err) {
		t.Fatalf("Connect: %v (%s)", err, Explain(err))
	}
}

// One host is down, and the other has no TLS and is not the wanted kind of server, as a standby is while its primary restarts.
func TestServerWithoutTLSIsRefusedOnlyIfTLSIsRequired(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	up, err := pgconn.ParseConfig(c.URL)
	if err != nil {
		t.Fatal(err)
	}
	down, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = down.Close()
	for mode, want := range map[string]string{"prefer": "transient", "allow": "transient", "require": "refused", "verify-full": "refused"} {
		c.ReplicationURL = fmt.Sprintf("postgres://%s@%s,127.0.0.1:%d/%s?target_session_attrs=standby&sslmode=%s",
			up.User, down.Addr(), up.Port, up.Database, mode)
		_, err := Connect(t.Context(), c)
		if got := kindOf(err); got != want || strings.Contains(err.Error(), pgsession.DeclinedTLS) != (want == "refused") || (Explain(err) == "") != (want == "transient") {
			t.Errorf("sslmode=%s: %s, want %s: %v (%s)", mode, got, want, err, Explain(err))
		}
	}
}
