package slot

import (
	"encoding/binary"
	"net"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

func TestReadsAreGatheredOnlyWhileTheStreamIsBusyAndBehind(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	g := newGather(conn)
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name       string
		every, lag time.Duration
		want       bool
	}{
		{"busy and current", gatherFor / 10, behindFrom / 10, false},
		{"quiet and behind", 2 * gatherFor, time.Minute, false},
		{"a backlog", gatherFor / 10, time.Minute, true},
		{"caught up", gatherFor / 10, behindFrom / 10, false},
	} {
		for range 2 * gatherAfter {
			now = now.Add(c.every)
			there := now.Add(time.Hour) // the server's clock
			g.sent(binary.BigEndian.AppendUint64(make([]byte, wire.XLogHeader-8), uint64(there.UnixMicro()-postgresEpoch)))
			g.heard(now, there.Add(-c.lag))
		}
		if g.on != c.want {
			t.Errorf("%s: gathering is %t", c.name, g.on)
		}
	}
}
