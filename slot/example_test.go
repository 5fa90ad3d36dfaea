package slot_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/slot"
)

// This example prints the inserts into a table until Ctrl-C. The server at DATABASE_URL needs wal_level = logical. Create the publication
// and then the slot, once:
//
//	CREATE PUBLICATION example FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true);
//	SELECT pg_create_logical_replication_slot('example', 'pgoutput');
//
// A slot retains WAL until it is confirmed, so drop it when you are done: SELECT pg_drop_replication_slot('example').
//
// The example does not reconnect, and may print a row again after a crash. To publish an outbox, use package bridge.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	config := slot.Config{URL: os.Getenv("DATABASE_URL"), Slot: "example", Publication: "example"}

	conn, err := slot.ConnectSQL(ctx, config, "check")
	if err != nil {
		log.Fatal(err)
	}
	server, err := slot.Inspect(ctx, conn, config)
	conn.Close(ctx)
	if err != nil {
		log.Fatal(err)
	}
	if err := server.Check(config); err != nil {
		log.Fatal(err)
	}

	session, err := slot.Connect(ctx, config)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := session.Start(ctx); err != nil {
		log.Fatal(err)
	}
	err = session.Run(ctx, printer{session})
	if ctx.Err() != nil {
		err = nil // Ctrl-C has ended Run
	}
	if err := errors.Join(err, session.Finish(context.WithoutCancel(ctx))); err != nil {
		log.Fatal(err)
	}
}

// printer is a slot.Handler. It is done with a row when Handle returns, so it may confirm each commit at once. A handler must not wait for
// another server: the example JetStream passes its rows to a second goroutine instead.
type printer struct{ session *slot.Stream }

func (p printer) Handle(m *decoder.Message, _ decoder.LSN) error {
	switch m.Kind {
	case decoder.KindInsert:
		_, err := fmt.Printf("insert into %s: %s = %s\n", m.Relation.Name, m.Relation.Columns[0].Name, m.New[0].Data)
		return err
	case decoder.KindCommit:
		p.session.Confirm(m.Commit.EndLSN)
	}
	return nil
}

// Idle confirms too. Otherwise the slot of a quiet table would retain the WAL of all other tables.
func (p printer) Idle(walEnd decoder.LSN) { p.session.Confirm(walEnd) }

func (printer) Full() bool { return false }
func (printer) Flush()     {}
