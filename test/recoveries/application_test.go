package recoveries_test

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// outbox is a table of events. The payload of each row holds a number that no other row of the run has, so a message shows to which row
// it belongs, even if its id differs.
type outbox struct {
	name    string
	mapping string // further keys of its entry in outboxes
	columns string // for aggregate type, aggregate id, event type, payload, headers and, if it has one, the time
	payload string
	undated bool
}

const plainColumns = "aggregate_type, aggregate_id, event_type, payload, headers, created_at"

var (
	plainOutbox = outbox{name: "public.outbox", columns: plainColumns, payload: "payload"}
	quietOutbox = outbox{name: "public.quiet", columns: plainColumns, payload: "payload"}
)

const (
	quietSetup = "CREATE TABLE quiet (LIKE outbox INCLUDING ALL);"
	piers      = "public.piers"
	piersSetup = "CREATE TABLE piers (id int PRIMARY KEY, version int NOT NULL);"
)

func mappedOutbox(undated bool) (o outbox, setup string) {
	o = outbox{name: "public.messages", columns: "kind, entity, name, body, meta", payload: "body", undated: undated}
	columns := "id: number, aggregate_type: kind, aggregate_id: entity, event_type: name, payload: body, headers: meta"
	setup = "CREATE TABLE messages (number bigserial PRIMARY KEY, kind text NOT NULL, entity text NOT NULL, name text NOT NULL, body jsonb, meta jsonb, sent_at timestamptz);"
	if undated {
		columns += `, created_at: ""`
	} else {
		o.columns, columns, setup = o.columns+", added", columns+", created_at: added", setup+"ALTER TABLE messages ADD added timestamptz NOT NULL DEFAULT now();"
	}
	o.mapping = ", order_by: number, columns: {" + columns + "}"
	return o, setup
}

func (s *system) outboxes() []outbox {
	if s.quietOutbox {
		return []outbox{s.main, quietOutbox}
	}
	return []outbox{s.main}
}

func (o outbox) id() string {
	if o.mapping != "" {
		return "number"
	}
	return "id"
}

func (o outbox) mark() string {
	if o.mapping != "" {
		return "sent_at"
	}
	return "published_at"
}

func (o outbox) number() string { return "(" + o.payload + "->>'n')::int" }

// nature is what is special about a row.
type nature string

const (
	ordinary      nature = "ordinary"
	backdated     nature = "backdated"
	skipped       nature = "skipped"       // another relay has sent it before the first start
	unpublishable nature = "unpublishable" // its headers are no object, so it is parked
)

// The pauses between the application's rows.
const (
	usualPace = 250 * time.Millisecond
	busyPace  = 20 * time.Millisecond
)

// application writes all the time, except while it is held. It commits one row after the other, so their numbers are the commit order.
type application struct {
	main        outbox
	rowsDeleted bool
	stop        func() // ends the steady writing

	mu      sync.Mutex // held during a transaction
	url     string
	conn    *pgx.Conn // nil after a hold
	held    bool
	editing bool   // it edits the published table too
	rows    []*row // committed
	edits   int
	err     error // the first of the steady writing
}

// start begins the steady writing.
func (a *application) start(ctx context.Context, pace time.Duration) {
	quit, done := make(chan struct{}), make(chan struct{})
	a.stop = sync.OnceFunc(func() { close(quit); <-done })
	go func() {
		defer close(done)
		tick := time.NewTicker(pace)
		defer tick.Stop()
		for {
			select {
			case <-quit:
				return
			case <-tick.C:
				a.step(ctx)
			}
		}
	}()
}

func (a *application) step(ctx context.Context) {
	const rowsPerEdit = 5
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.held || a.err != nil {
		return
	}
	if a.err = a.insert(ctx, a.main, ordinary); a.err == nil && a.editing && len(a.rows)%rowsPerEdit == 0 {
		a.err = a.edit(ctx)
	}
}

// editTable sets whether the steady writing includes the published table.
func (a *application) editTable(on bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.editing = on
}

// transact runs a transaction. The caller holds mu.
func (a *application) transact(ctx context.Context, do func(pgx.Tx) error) (err error) {
	if a.conn == nil {
		if a.conn, err = pgx.Connect(ctx, a.url); err != nil {
			return err
		}
	}
	return pgx.BeginFunc(ctx, a.conn, do)
}

// disconnect closes the connection. The caller holds mu.
func (a *application) disconnect(ctx context.Context) {
	if a.conn != nil {
		_ = a.conn.Close(ctx) // no transaction is open
		a.conn = nil
	}
}

// insert commits a row. The caller holds mu.
func (a *application) insert(ctx context.Context, o outbox, kind nature) error {
	r := &row{number: len(a.rows) + 1, outbox: o, nature: kind, kept: !a.rowsDeleted || o != a.main}
	r.aggregate = fmt.Sprint(r.number % 3)
	headers := "{}"
	if kind == unpublishable {
		r.aggregate, headers = "parked", "[1]"
	}
	values := fmt.Sprintf(`'order', '%s', 'e', '{"n": %d}', '%s'`, r.aggregate, r.number, headers)
	if kind == backdated {
		values += ", now() - interval '3 days'"
	} else if !o.undated {
		values += ", now()"
	}
	err := a.transact(ctx, func(tx pgx.Tx) error {
		sql := fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s) RETURNING %s::text", o.name, o.columns, values, o.id())
		err := tx.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&r.id)
		if err == nil && !r.kept {
			_, err = tx.Exec(ctx, "DELETE FROM "+o.name)
		}
		return err
	})
	if err == nil {
		a.rows = append(a.rows, r)
	}
	return err
}

// edit inserts, updates and deletes rows of the published table. No key or version recurs, even after a restore. The caller holds mu.
func (a *application) edit(ctx context.Context) error {
	a.edits++
	return a.transact(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, fmt.Sprintf(`DELETE FROM piers WHERE id = (SELECT min(id) FROM piers);
			UPDATE piers SET version = %[1]d WHERE id = (SELECT max(id) FROM piers); INSERT INTO piers VALUES (%[1]d, 0), (100000 + %[1]d, 0)`, a.edits))
		return err
	})
}

// asApplication runs do between two of the application's transactions, and then records the rows that are committed.
func (s *system) asApplication(do func()) {
	s.app.mu.Lock()
	defer s.app.mu.Unlock()
	s.must(s.app.err)
	do()
	s.rows = s.app.rows
}

// collect records the rows that are committed.
func (s *system) collect() { s.asApplication(func() {}) }

// holdApplication stops the steady writing during do, which may restart PostgreSQL. So the outcome of every commit is known.
func (s *system) holdApplication(do func()) {
	s.asApplication(func() {
		s.app.held = true
		s.app.disconnect(s.Context())
	})
	do()
	s.asApplication(func() { s.app.held, s.app.url = false, s.URL })
}

// write commits each of count rows in its own transaction, and returns the last one.
func (s *system) write(o outbox, count int, kind nature) *row {
	s.asApplication(func() {
		for range count {
			s.must(s.app.insert(s.Context(), o, kind))
		}
	})
	s.tell("%d %s rows in %s, up to row %d", count, kind, o.name, len(s.rows))
	return s.rows[len(s.rows)-1]
}

// deleteSome deletes every fourth row, published or not.
func (s *system) deleteSome() {
	deleted := testkit.Column[int](s, s.URL, fmt.Sprintf("DELETE FROM %s WHERE %[2]s %% 4 = 0 RETURNING %[2]s", s.main.name, s.main.number()))
	s.collect()
	for _, number := range deleted {
		s.rows[number-1].deleted = true
	}
	s.tell("deleted rows %v", deleted)
}

func (s *system) editTable() {
	if s.table {
		s.asApplication(func() { s.must(s.app.edit(s.Context())) })
	}
}
