package testkit_test

import (
	"context"
	"encoding/binary"
	"net"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A process that exits while pgx cancels its query does not wait for the answer.
func TestPgBouncerSurvivesAbandonedCancelRequests(t *testing.T) {
	t.Parallel()
	url := testkit.PgBouncer(t, testkit.SharedPostgres(t).PlainDatabase(t))
	for range 5 {
		conn := testkit.Connect(t, url).PgConn()
		if _, err := conn.Exec(t.Context(), "BEGIN").ReadAll(); err != nil { // PgBouncer passes a request on only for a client that has a session
			t.Fatal(err)
		}
		cancel, err := net.Dial("tcp", conn.Conn().RemoteAddr().String())
		if err != nil {
			t.Fatal(err)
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
