package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// debezium reads its slot, delivers and confirms as Debezium Server does with the outbox event router and the NATS JetStream sink:
// it publishes one message after the other, and regularly confirms the offset of the last one. That offset has the last commit
// that was complete when the message was created, which is the one before the message's own. So the slot is always behind what was
// delivered, also after an orderly stop.
type debezium struct {
	conn *pgconn.PgConn
	js   jetstream.JetStream

	behind sync.Mutex // a test that holds it makes Debezium fall behind

	delivered atomic.Int64
	commit    pglogrepl.LSN // the end of the last complete transaction
	offset    pglogrepl.LSN // of the last message
	flushed   time.Time     // when offset was confirmed last
	columns   map[uint32][]string

	last   string // the id of the last row that was delivered
	resume string // the slot sends rows again up to this one, which an earlier run has delivered
}

const (
	offsetFlushInterval = 500 * time.Millisecond // offset.flush.interval.ms; the default is a minute
	debeziumSlot        = "debezium"
	debeziumPublication = "dbz_publication"
)

// startDebezium continues after the row with the id last, and streams until the returned function is called.
func startDebezium(t *testing.T, url string, js jetstream.JetStream, last string) (d *debezium, stop func()) {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), url+"&replication=database")
	if err != nil {
		t.Fatal(err)
	}
	d = &debezium{conn: conn, js: js, columns: map[uint32][]string{}, last: last, resume: last}
	err = pglogrepl.StartReplication(t.Context(), conn, debeziumSlot, 0, pglogrepl.StartReplicationOptions{
		Mode: pglogrepl.LogicalReplication, PluginArgs: []string{"proto_version '1'", "publication_names '" + debeziumPublication + "'"},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.run(ctx) }()
	return d, func() {
		t.Helper()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Fatalf("debezium: %v", err)
		}
		if err := errors.Join(d.flush(context.WithoutCancel(ctx)), conn.Close(context.WithoutCancel(ctx))); err != nil {
			t.Fatal(err)
		}
	}
}

func (d *debezium) run(ctx context.Context) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		if time.Since(d.flushed) > offsetFlushInterval {
			if err := d.flush(ctx); err != nil {
				return err
			}
		}
		waiting, cancel := context.WithTimeout(ctx, offsetFlushInterval/5)
		message, err := d.conn.ReceiveMessage(waiting)
		cancel()
		if pgconn.Timeout(err) && ctx.Err() == nil {
			continue
		}
		if err != nil {
			return errors.Join(ctx.Err(), err)
		}
		data, is := message.(*pgproto3.CopyData)
		if !is {
			return fmt.Errorf("received %T", message)
		}
		if data.Data[0] != pglogrepl.XLogDataByteID {
			continue
		}
		if err := d.receive(context.WithoutCancel(ctx), data.Data[1:]); err != nil { // an orderly stop finishes the message
			return err
		}
	}
}

func (d *debezium) flush(ctx context.Context) error {
	d.flushed = time.Now()
	return pglogrepl.SendStandbyStatusUpdate(ctx, d.conn, pglogrepl.StandbyStatusUpdate{
		WALWritePosition: d.offset, WALFlushPosition: d.offset, WALApplyPosition: d.offset,
	})
}

func (d *debezium) receive(ctx context.Context, data []byte) error {
	d.behind.Lock()
	defer d.behind.Unlock()
	wal, err := pglogrepl.ParseXLogData(data)
	if err != nil {
		return err
	}
	message, err := pglogrepl.Parse(wal.WALData)
	if err != nil {
		return err
	}
	switch m := message.(type) {
	case *pglogrepl.RelationMessage:
		d.columns[m.RelationID] = nil
		if m.RelationName != "outboxevent" { // table.include.list
			break
		}
		for _, column := range m.Columns {
			d.columns[m.RelationID] = append(d.columns[m.RelationID], column.Name)
		}
	case *pglogrepl.InsertMessage:
		return d.deliver(ctx, m)
	case *pglogrepl.CommitMessage:
		d.commit = m.TransactionEndLSN
	}
	return nil
}

func (d *debezium) deliver(ctx context.Context, m *pglogrepl.InsertMessage) error {
	row := map[string][]byte{}
	for i, name := range d.columns[m.RelationID] {
		row[name] = m.Tuple.Columns[i].Data
	}
	id := string(row["id"])
	if id == "" {
		return nil
	}
	if d.resume != "" {
		if id == d.resume {
			d.resume = ""
		}
		return nil
	}
	event := nats.NewMsg("outbox.event." + string(row["aggregatetype"]))
	event.Header.Set("id", id)
	event.Data = row["payload"]
	if _, err := d.js.PublishMsg(ctx, event); err != nil {
		return err
	}
	d.offset, d.last = d.commit, id
	d.delivered.Add(1)
	return nil
}

// The tables as Debezium's documentation describes them, and the application's own.
const debeziumTables = `
CREATE TABLE outboxevent (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL, aggregateid varchar(255) NOT NULL,
	type varchar(255) NOT NULL, payload jsonb);
CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL);`

// The steps of "Replace Debezium" in docs/your-outbox.md, under continuous writes, while Debezium is behind.
func TestCutoverFromDebeziumNeitherLosesNorDuplicatesEvents(t *testing.T) {
	testkit.Long(t)
	tidegate := testkit.Binary(t)
	for _, publication := range []string{"FOR TABLE outboxevent", "FOR ALL TABLES"} {
		t.Run(publication, func(t *testing.T) {
			page := readPage(t, "docs/your-outbox.md")
			pg, server := testkit.Postgres(t), testkit.NATS(t)
			url := pg.PlainDatabase(t)
			js := server.JetStream(t)
			server.Stream(t, jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"outbox.event.*"}})
			testkit.Exec(t, url, debeziumTables)
			testkit.Exec(t, url, "CREATE PUBLICATION dbz_publication "+publication)
			testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
			d, stop := startDebezium(t, url, js, "")
			w := startWriters(t, url, `INSERT INTO outboxevent (id, aggregatetype, aggregateid, type, payload)
				VALUES (gen_random_uuid(), 'order', $1::int::text, 'changed', jsonb_build_object('version', $2::int))`)
			testkit.Eventually(t, time.Minute, func() bool { return d.delivered.Load() > 100 }, "Debezium delivers")
			if publication == "FOR ALL TABLES" {
				page.run(t, url, "A publication of all tables")
				stop()
				d, stop = startDebezium(t, url, js, d.last)
			}

			page.run(t, url, "1. Create a slot for tidegate")
			before, after := w.begin(t, 1000), w.begin(t, 1001) // write their events before the handover and after it
			before.write(t)
			d.behind.Lock()
			w.awaitMore(t, 100)
			committed := make(chan error, 1)
			go func() { committed <- before.commitOnceBlocking(t.Context(), "outboxevent") }()
			page.run(t, url, "2. Hand over")
			after.write(t)
			if err := errors.Join(<-committed, after.tx.Commit(t.Context())); err != nil {
				t.Fatal(err)
			}
			w.awaitMore(t, 100)
			d.behind.Unlock()
			last := testkit.Value[string](t, url, "SELECT id::text FROM outboxevent WHERE aggregatetype = 'cutover'")
			arrived := func() bool { return lastID(t, js, "EVENTS", "outbox.event.cutover") == last }
			testkit.Eventually(t, time.Minute, arrived, "Debezium has delivered the last row")
			stop()

			role := leastprivilege.New(t, pg, url)
			config := page.config(t, "3. Start the bridge", role.URL, server.URL())
			role.Grant(t, config, nil)
			if code, out := tidegate.Run(t, time.Minute, testkit.Call{Args: []string{"doctor"}, Config: config}); code != 0 {
				t.Errorf("doctor ended with %d: %s", code, out)
			}
			bridge := tidegate.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
			bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
			w.awaitMore(t, 100)
			w.stop(t)
			checkEvents(t, url, js)
			page.run(t, url, "4. Clean up")
		})
	}
}

// checkEvents fails the test unless each row is stored exactly once, and each order's events in order.
func checkEvents(t *testing.T, url string, js jetstream.JetStream) {
	t.Helper()
	type row struct {
		ID, Order string
		Version   int
	}
	const query = "SELECT id::text, aggregateid, coalesce((payload->>'version')::int, 0) FROM outboxevent"
	rows, err := testkit.Connect(t, url).Query(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	committed := map[string]row{}
	var r row
	if _, err := pgx.ForEachRow(rows, []any{&r.ID, &r.Order, &r.Version}, func() error { committed[r.ID] = r; return nil }); err != nil {
		t.Fatal(err)
	}
	version, byTidegate := map[string]int{}, 0
	for i, m := range messages(t, js, "EVENTS", len(committed)) {
		id := m.Headers().Get("id")
		r, left := committed[id]
		if !left {
			t.Errorf("message %d: row %q is stored twice, or was never committed", i+1, id)
			continue
		}
		delete(committed, id)
		if r.Version < version[r.Order] {
			t.Errorf("message %d: version %d of order %s comes after %d", i+1, r.Version, r.Order, version[r.Order])
		}
		version[r.Order] = r.Version
		if m.Headers().Get("Tidegate-Id") != "" {
			byTidegate++
		}
	}
	t.Logf("tidegate has published %d events", byTidegate)
	if len(committed) > 0 || byTidegate < 100 {
		t.Errorf("%d rows are not stored", len(committed))
	}
}
