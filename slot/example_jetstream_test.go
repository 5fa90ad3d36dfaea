package slot_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
	"github.com/tidegate-cdc/tidegate/slot"
)

// This example reads outbox rows from a slot, routes each row, and stores it in JetStream. It confirms a transaction's LSN only when all its
// rows are stored, so PostgreSQL sends an unfinished transaction again after a crash. It runs until Ctrl-C, and needs NATS_URL,
// DATABASE_URL, an outbox with the default columns, and the publication and the slot of the first example.
//
// In production, use package bridge. This example leaves out much that the bridge does:
//   - It keeps no checkpoint. A row that is sent again after the stream's duplicate window is stored twice.
//   - It does not notice a stream that has lost messages, an altered publication, or a restored database.
//   - It ends at the first error. A row that cannot be published stops all later rows, because nothing parks it.
//   - It sends one message at a time, and sets neither Tidegate-Position nor Tidegate-Committed-At.
//   - It does not publish rows that are older than the slot.
func Example_jetStream() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := relay(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func relay(ctx context.Context) error {
	outbox := &event.Table{Name: "public.outbox", Kind: event.KindEvent}
	route, err := router.New(router.Config{Source: "shop", Table: outbox, Subject: "outbox.{aggregate_type}.{aggregate_id}"})
	if err != nil {
		return err
	}

	conn, err := publish.Connect(ctx, publish.Config{URL: os.Getenv("NATS_URL")}, slog.Default(), publish.Hooks{})
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := conn.EnsureStream(ctx, publish.StreamConfig{Name: "OUTBOX", Create: true}, []string{route.Subjects()}, false)
	if err != nil {
		return err
	}

	session, err := slot.Connect(ctx, slot.Config{URL: os.Getenv("DATABASE_URL"), Slot: "example", Publication: "example"})
	if err != nil {
		return err
	}
	if _, err := session.Start(ctx); err != nil {
		return err
	}

	// One goroutine reads the slot, and this one waits for NATS. The first error ends both.
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	queue := make(chan task, 256)
	var reading sync.WaitGroup
	reading.Go(func() {
		defer close(queue)
		fail(session.Run(ctx, &outboxReader{outbox: outbox, route: route, queue: queue}))
	})
	for next := range queue {
		session.Wake() // the queue has room again
		if next.row == nil {
			session.Confirm(next.confirm) // every earlier row is stored
		} else if err := store(ctx, conn, stream, next.row); err != nil {
			fail(err)
			break // no later LSN may be confirmed
		}
	}
	reading.Wait()
	return errors.Join(context.Cause(ctx), session.Finish(context.WithoutCancel(ctx)))
}

// task is a row to store or, if row is nil, an LSN to confirm. One queue holds both, so an LSN cannot overtake a row.
type task struct {
	row     *publish.Row
	confirm decoder.LSN
}

// outboxReader is a slot.Handler. It never blocks: Run asks Full before each message, and a message adds at most one task.
type outboxReader struct {
	outbox *event.Table
	route  *router.Route
	queue  chan task
}

func (r *outboxReader) Full() bool              { return len(r.queue) == cap(r.queue) }
func (r *outboxReader) Idle(walEnd decoder.LSN) { r.queue <- task{confirm: walEnd} }
func (r *outboxReader) Flush()                  {}

func (r *outboxReader) Handle(m *decoder.Message, _ decoder.LSN) error {
	switch m.Kind {
	case decoder.KindInsert:
		if table := m.Relation.Namespace + "." + m.Relation.Name; table != r.outbox.Name {
			return fmt.Errorf("the publication has sent a row of %s, which is not the outbox", table)
		}
		binding, err := r.outbox.Bind(m.Relation) // for speed, keep the binding until m.Relation changes
		if err != nil {
			return err
		}
		var ev event.Event
		if err := binding.Fill(&ev, m.New); err != nil {
			return err
		}
		row := new(publish.Row)
		if err := r.route.Fill(&row.Msg, &ev, nil); err != nil {
			return err
		}
		r.queue <- task{row: row}
	case decoder.KindCommit:
		r.queue <- task{confirm: m.Commit.EndLSN}
	}
	return nil
}

// store returns nil only when JetStream has acknowledged the row.
func store(ctx context.Context, conn *publish.Conn, stream *publish.Stream, row *publish.Row) error {
	if err := stream.Check(&row.Msg, conn.MaxPayload()); err != nil {
		return err
	}
	msg := &nats.Msg{Subject: row.Msg.Subject, Header: nats.Header{}, Data: row.Msg.Body}
	for _, h := range row.Msg.Headers {
		msg.Header.Add(h.Name, h.Value)
	}
	ack, err := conn.JetStream().PublishMsg(ctx, msg)
	if err != nil || !ack.Duplicate {
		return err
	}

	// JetStream compares only ids. An earlier run may have stored this row, or another event may have used its id.
	same, err := stream.VerifyDuplicate(ctx, ack.Sequence, row)
	if err == nil && !same {
		return fmt.Errorf("another event has the id %s", row.Msg.ID)
	}
	return err
}
