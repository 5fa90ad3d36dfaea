package relay_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// killProxy connects a bridge to NATS until the bridge sends a message that "kills" it: NATS receives neither that message nor any later
// one.
type killProxy struct {
	listener net.Listener
	server   string

	mu    sync.Mutex
	kills func(subject string) bool
	dead  bool
}

// throughKillProxy returns the configuration of a bridge that is cut off when it sends a certain message: an event, a write to the
// bucket, or a checkpoint.
func (e *parkingEnv) throughKillProxy(t *testing.T, kills func(subject string) bool) (*config.Config, *killProxy) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	proxy := &killProxy{listener: listener, server: e.nats.Address(), kills: kills}
	go proxy.serve()
	cfg := *e.cfg
	cfg.NATS.URL = strings.Replace(cfg.NATS.URL, e.nats.Address(), listener.Addr().String(), 1)
	return &cfg, proxy
}

// afterMessages returns a function that cuts the bridge off at the message after the first n.
func afterMessages(n int) func(string) bool {
	return func(string) bool {
		n--
		return n < 0
	}
}

func (p *killProxy) serve() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.server)
		if err != nil {
			client.Close()
			continue
		}
		go func() {
			_, _ = io.Copy(client, server)
			client.Close()
		}()
		go func() {
			defer client.Close()
			defer server.(*net.TCPConn).CloseWrite() // the server still reads what it was sent
			p.forward(bufio.NewReader(client), server)
		}()
	}
}

// forward forwards the client's protocol, message by message, until the bridge is cut off.
func (p *killProxy) forward(client *bufio.Reader, server io.Writer) {
	for {
		line, err := client.ReadString('\n')
		if err != nil {
			return
		}
		fields := strings.Fields(line)
		var payload []byte
		if fields[0] == "PUB" || fields[0] == "HPUB" {
			size, _ := strconv.Atoi(fields[len(fields)-1])
			payload = make([]byte, size+2)
			if _, err := io.ReadFull(client, payload); err != nil {
				return
			}
		}
		if p.isDead(fields) {
			return
		}
		if _, err := server.Write(append([]byte(line), payload...)); err != nil {
			return
		}
	}
}

// isDead reports whether the bridge is cut off. fields is the current line of the protocol, which may be the one that cuts it off.
func (p *killProxy) isDead(fields []string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	message := len(fields) > 1 && (strings.HasPrefix(fields[1], "outbox.") || strings.HasPrefix(fields[1], "$KV."))
	p.dead = p.dead || message && p.kills(fields[1])
	return p.dead
}

func (p *killProxy) killed() bool { return p.isDead(nil) }

// The duplicate window has passed before the next bridge starts, so only the streams and the bucket show what was published.
func TestBridgeKilledDuringAReleasePublishesRowsOnce(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	const steps = 8
	for n := range steps {
		a := fmt.Sprint("a", n)
		e.insert(t, a, 1, 10)
		e.insert(t, a, 2, 2000)
		e.insert(t, a, 3, 10)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return len(e.parked(t)) == 2*steps }, "all rows are parked; the states began as %s", e.states(t))
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	e.setMaxMsgSize(t, 10_000)
	for n := range steps {
		a := fmt.Sprint("a", n)
		cfg, proxy := e.throughKillProxy(t, afterMessages(n))
		b := start(t, cfg)
		e.request(t, parking.Retry, func(r *parking.Row) bool { return r.AggregateID == a && r.State == parking.Parked })
		testkit.Eventually(t, 20*time.Second, proxy.killed, "the bridge is cut off")
		_ = b.end(t)
		cfg, proxy = e.throughKillProxy(t, afterMessages(1)) // the next bridge is cut off early too
		b = start(t, cfg)
		testkit.Eventually(t, 20*time.Second, proxy.killed, "the second bridge is cut off")
		_ = b.end(t)
		b = e.startStreaming(t)
		e.insert(t, a, 4, 10)
		testkit.Eventually(t, 20*time.Second, func() bool { return strings.Contains(e.stored(t, a), "4") }, "%s has event 4; it began with%s", a, e.stored(t, a))
		if got := strings.ReplaceAll(e.stored(t, a), "*", ""); got != " 1 2 3 4" {
			t.Errorf("killed after %d messages: have%s", n, e.stored(t, a))
		}
		if err := b.end(t); err != nil {
			t.Fatal(err)
		}
	}
	e.wantStates(t, "")
}
