package testkit_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A process that exits while pgx cancels its query does not wait for the answer.
func TestPgBouncerSurvivesAbandonedCancelRequests(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) {
		abandonCancelRequests(t, testkit.PgBouncer(t, testkit.SharedPostgres(t).PlainDatabase(t)))
	})
	t.Run("TLS", func(t *testing.T) {
		certs := testkit.NewCerts(t, "app")
		pg := testkit.Postgres(t, testkit.HostedPG(certs))
		abandonCancelRequests(t, pg.HostedPooler(t, certs, pg.Owner(t, pg.PlainDatabase(t))))
	})
}

func abandonCancelRequests(t *testing.T, url string) {
	config, err := pgconn.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		conn := testkit.Connect(t, url).PgConn()
		if _, err := conn.Exec(t.Context(), "BEGIN").ReadAll(); err != nil { // PgBouncer passes a request on only for a client that has a session
			t.Fatal(err)
		}
		cancel, err := net.Dial("tcp", conn.Conn().RemoteAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		if config.TLSConfig != nil {
			if _, err := cancel.Write([]byte{0, 0, 0, 8, 4, 210, 22, 47}); err != nil {
				t.Fatal(err)
			}
			if _, err := cancel.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			cancel = tls.Client(cancel, config.TLSConfig)
		}
		request := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 16, 4, 210, 22, 46}, conn.PID())
		if _, err := cancel.Write(append(request, conn.SecretKey()...)); err != nil {
			t.Fatal(err)
		}
		cancel.Close()
		testkit.Exec(t, url, "SELECT pg_sleep(0.05)")
		_ = conn.Close(context.Background())
	}
	testkit.Exec(t, url, "SELECT")
}
