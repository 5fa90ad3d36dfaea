package publish

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

type testServer = natstest.Server

func startServer(t testing.TB, change func(*server.Options)) *testServer {
	t.Helper()
	return natstest.Start(t, change)
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(time.Minute))
	t.Cleanup(cancel)
	return ctx
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func connect(t testing.TB, s *testServer) *Conn {
	t.Helper()
	return connectWith(t, Config{Name: "test", URL: s.URL()}, Hooks{})
}

func connectWith(t testing.TB, c Config, h Hooks) *Conn {
	t.Helper()
	conn, err := Connect(testContext(t), c, quiet(), h)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func ensure(t testing.TB, c *Conn, s StreamConfig, subjects ...string) *Stream {
	t.Helper()
	s.Create = true
	st, err := c.EnsureStream(testContext(t), s, subjects, false)
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// put stores a message as the bridge would, and returns its stream sequence.
func put(t testing.TB, c *Conn, r *Row) uint64 {
	t.Helper()
	ack, err := c.JetStream().PublishMsg(testContext(t), natsMsg(r))
	if err != nil {
		t.Fatal(err)
	}
	return ack.Sequence
}

func natsMsg(r *Row) *nats.Msg {
	m := nats.NewMsg(r.Msg.Subject)
	for _, h := range r.Msg.Headers {
		m.Header.Set(h.Name, h.Value)
	}
	m.Data = r.Msg.Body
	return m
}

// putForeign stores a message of another client, and returns its stream sequence.
func putForeign(t testing.TB, c *Conn, subject string) uint64 {
	t.Helper()
	ack, err := c.JetStream().Publish(testContext(t), subject, []byte("theirs"))
	if err != nil {
		t.Fatal(err)
	}
	return ack.Sequence
}

func testRow(aggregate string, n int) *Row {
	r := &Row{
		Size: 100, Position: event.Position{Timeline: 1, Commit: 7, Index: uint32(n)},
		Aggregate: event.AggregateKey(nil, "t", []byte("a"), []byte(aggregate)),
	}
	r.Msg.Subject = "x." + aggregate
	r.Msg.ID = fmt.Sprintf("src/t/%d", n)
	r.Msg.Headers = []event.Header{
		{Name: event.HeaderMsgID, Value: r.Msg.ID},
		{Name: event.HeaderAggregateType, Value: "a"},
		{Name: event.HeaderAggregateID, Value: aggregate},
		{Name: event.HeaderPosition, Value: "src/" + r.Position.String()},
	}
	return r
}

func rowFor(s *Stream, aggregate string, n int) *Row {
	r := testRow(aggregate, n)
	r.Stream = s
	return r
}

// message identifies a stored message.
type message struct {
	id        string
	aggregate string
	position  event.Position
}

func headersOf(m message) nats.Header {
	return nats.Header{
		event.HeaderMsgID:         {m.id},
		event.HeaderID:            {strings.TrimSuffix(strings.TrimPrefix(m.id, "src/t/"), event.LeftMark)},
		event.HeaderAggregateType: {"a"},
		event.HeaderAggregateID:   {m.aggregate},
		event.HeaderPosition:      {"src/" + m.position.String()},
	}
}
