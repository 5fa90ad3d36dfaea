package inbox

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A Store is the database that events are applied to, together with the handler that applies them. Pgx and SQL return one.
type Store interface {
	// begin starts a READ COMMITTED transaction with a statement that returns one row, and scans the row into dest. If the connection is
	// read-only, the error is errReadOnly. It is then closed with the idle ones of its pool, so that new ones can follow a switchover.
	begin(ctx context.Context, dest []any, query string, args ...any) (transaction, error)
	// reserve returns the same Store on one connection, which is free until release is called.
	reserve(ctx context.Context) (s Store, release func(), err error)
	// connections returns how many connections there may be, or 0 if there is no limit.
	connections() int
	// batches reports whether the handler takes more than one event.
	batches() bool
}

// transaction is an open transaction. commit and rollback free its connection.
type transaction interface {
	row(ctx context.Context, dest []any, query string, args ...any) error
	handle(ctx context.Context, events []*Event) error
	// chain commits, and continues as a new transaction with a statement that returns one row. After an error other than
	// sql.ErrNoRows, the outcome of the commit is unknown. It never frees the connection.
	chain(ctx context.Context, dest []any, query string, args ...any) error
	// commit fails if the transaction was aborted. PostgreSQL then answers COMMIT with ROLLBACK, and not with an error.
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
}

const (
	rollbackTimeout = 5 * time.Second
	beginSQL        = "begin isolation level read committed"
)

// handler is the application's handler, for transactions of type T. One of the fields is set.
type handler[T any] struct {
	one  func(context.Context, T, *Event) error
	many func(context.Context, T, []*Event) error
}

func (h handler[T]) batches() bool { return h.many != nil }

func (h handler[T]) call(ctx context.Context, tx T, events []*Event) error {
	if h.batches() {
		return h.many(ctx, tx, slices.Clone(events)) // it may sort or filter them
	}
	return h.one(events[0].Context(ctx), tx, events[0])
}

// limitIdleSQL is a condition that always holds. It makes the server end the transaction if the next statement takes longer to arrive
// than a lease lasts. Otherwise an instance that freezes or vanishes before its COMMIT would keep its locks, and block its successor.
const limitIdleSQL = `(SELECT set_config('idle_in_transaction_session_timeout', '5s', true)) IS NOT NULL`

// query runs one statement in a transaction of its own. The statement returns one row, or the error is sql.ErrNoRows.
// If it writes, it needs limitIdleSQL.
func query(ctx context.Context, s Store, dest []any, text string, args ...any) error {
	tx, err := s.begin(ctx, dest, text, args...)
	if err != nil {
		return err
	}
	return tx.commit(ctx)
}

// PgxHandler applies one event in tx. It must not commit tx or roll it back. After an SQL error the event fails even if the handler
// returns nil, unless it has rolled back to a savepoint.
type PgxHandler = func(ctx context.Context, tx pgx.Tx, e *Event) error

// Pgx returns the Store for an application that uses pgx. The pool needs a connection for each worker, and one more.
func Pgx(pool *pgxpool.Pool, handle PgxHandler) Store {
	return &pgxStore{db: pool, pool: pool, handler: handler[pgx.Tx]{one: handle}}
}

// PgxBatch is like Pgx, with a handler that applies up to Config.BatchSize events in one transaction. They are in the order of the
// stream, and none was applied before. A marker comes alone. If the handler fails, the transaction is rolled back and it is called
// with parts of the batch, until the event that fails is alone and can be parked.
func PgxBatch(pool *pgxpool.Pool, handle func(ctx context.Context, tx pgx.Tx, events []*Event) error) Store {
	return &pgxStore{db: pool, pool: pool, handler: handler[pgx.Tx]{many: handle}}
}

type pgxStore struct {
	db interface { // the pool, or one connection
		SendBatch(ctx context.Context, b *pgx.Batch) pgx.BatchResults
	}
	pool *pgxpool.Pool
	handler[pgx.Tx]
}

// begin needs one round trip for both BEGIN and the statement.
func (s *pgxStore) begin(ctx context.Context, dest []any, query string, args ...any) (transaction, error) {
	batch := &pgx.Batch{}
	batch.BeginTx(pgx.TxOptions{IsoLevel: pgx.ReadCommitted})
	batch.Queue(query, args...)
	results := s.db.SendBatch(ctx, batch)
	tx := pgxTx{results.Tx(), s.handler}
	_, err := results.Exec()
	if err == nil {
		err = results.QueryRow().Scan(dest...)
	}
	closeErr := results.Close()
	if err == nil {
		err = closeErr
	}
	if err = s.leaveIfReadOnly(err); err != nil {
		_ = tx.rollback(ctx) // err is the cause
		return nil, err
	}
	return tx, nil
}

// statement is query in one round trip, so that no transaction stays open. It commits also if the statement returns no row.
// The statement must find its rows by an index: a plan that was made for an empty table is kept while that table grows.
func (s *pgxStore) statement(ctx context.Context, dest []any, query string, args ...any) error {
	var scanned error
	batch := &pgx.Batch{}
	batch.Queue(beginSQL)
	batch.Queue("set local enable_seqscan = off")
	batch.Queue(query, args...).QueryRow(func(row pgx.Row) error {
		scanned = row.Scan(dest...)
		return nil // after an error, even ErrNoRows, pgx would prepare the statements again
	})
	batch.Queue("commit")

	err := s.db.SendBatch(ctx, batch).Close()
	if scanned != nil && (err == nil || sqlState(scanned) != "") {
		err = scanned
	}
	return s.leaveIfReadOnly(err)
}

// leaveIfReadOnly returns err, as errReadOnly if the connection has refused to write.
func (s *pgxStore) leaveIfReadOnly(err error) error {
	if sqlState(err) != readOnlyTransaction {
		return err
	}
	s.pool.Reset() // connections in use, like this one, are closed when they return
	return fmt.Errorf("%w: %w", errReadOnly, err)
}

func (s *pgxStore) connections() int { return int(s.pool.Config().MaxConns) }

func (s *pgxStore) reserve(ctx context.Context) (Store, func(), error) {
	conn, err := s.pool.Acquire(ctx)
	if err != nil {
		return nil, nil, err
	}
	return &pgxStore{db: conn, pool: s.pool, handler: s.handler}, conn.Release, nil
}

type pgxTx struct {
	tx pgx.Tx
	handler[pgx.Tx]
}

func (t pgxTx) row(ctx context.Context, dest []any, query string, args ...any) error {
	return t.tx.QueryRow(ctx, query, args...).Scan(dest...)
}

func (t pgxTx) handle(ctx context.Context, events []*Event) error { return t.call(ctx, t.tx, events) }
func (t pgxTx) commit(ctx context.Context) error                  { return t.tx.Commit(ctx) }

// chain needs one round trip.
func (t pgxTx) chain(ctx context.Context, dest []any, query string, args ...any) error {
	var scanned error
	batch := &pgx.Batch{}
	batch.Queue("select") // fails in an aborted transaction, which COMMIT would roll back without an error
	batch.Queue("commit")
	batch.Queue(beginSQL)
	batch.Queue(query, args...).QueryRow(func(row pgx.Row) error {
		scanned = row.Scan(dest...)
		return nil // after an error, even ErrNoRows, pgx would prepare the statements again
	})
	if err := t.tx.SendBatch(ctx, batch).Close(); err != nil {
		return err
	}
	return scanned
}

// rollback also works after ctx has ended.
func (t pgxTx) rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	return t.tx.Rollback(ctx)
}

// SQLHandler is [PgxHandler] for database/sql.
type SQLHandler = func(ctx context.Context, tx *sql.Tx, e *Event) error

// SQL returns the Store for an application that uses database/sql with a PostgreSQL driver. The pool needs a
// connection for each worker, and one more.
func SQL(db *sql.DB, handle SQLHandler) Store {
	return &sqlStore{db: db, pool: db, handler: handler[*sql.Tx]{one: handle}}
}

// SQLBatch is [PgxBatch] for database/sql.
func SQLBatch(db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, events []*Event) error) Store {
	return &sqlStore{db: db, pool: db, handler: handler[*sql.Tx]{many: handle}}
}

type sqlStore struct {
	db interface { // the pool, or one connection
		BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
	}
	pool *sql.DB
	handler[*sql.Tx]
}

func (s *sqlStore) begin(ctx context.Context, dest []any, query string, args ...any) (transaction, error) {
	tx, err := s.db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if sqlState(err) == featureNotSupported { // a driver has asked a standby for READ WRITE
		return nil, s.leave(ctx, err)
	}
	if err != nil {
		return nil, err
	}
	if err := tx.QueryRowContext(ctx, query, args...).Scan(dest...); err != nil {
		_ = tx.Rollback() // err is the cause
		if sqlState(err) == readOnlyTransaction {
			err = s.leave(ctx, err)
		}
		return nil, err
	}
	return sqlTx{tx, s.pool.Driver(), s.handler}, nil
}

// leave closes the connection that has refused to write, and the idle ones of the pool. It returns the refusal as errReadOnly.
func (s *sqlStore) leave(ctx context.Context, refusal error) error {
	ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
	defer cancel()
	n := s.pool.Stats().Idle
	if reserved, is := s.db.(*sql.Conn); is {
		discard(reserved)
	} else {
		n = max(n, 1) // the pool has it back, and may have lent it out again
	}
	for range n {
		conn, err := s.pool.Conn(ctx)
		if err != nil {
			break
		}
		discard(conn)
	}
	return fmt.Errorf("%w: %w", errReadOnly, refusal)
}

// discard closes a connection, where Close would return it to its pool.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return driver.ErrBadConn })
}

func (s *sqlStore) connections() int { return s.pool.Stats().MaxOpenConnections }

func (s *sqlStore) reserve(ctx context.Context) (Store, func(), error) {
	conn, err := s.pool.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	return &sqlStore{db: conn, pool: s.pool, handler: s.handler}, func() { _ = conn.Close() }, nil
}

type sqlTx struct {
	tx     *sql.Tx
	driver driver.Driver
	handler[*sql.Tx]
}

func (t sqlTx) row(ctx context.Context, dest []any, query string, args ...any) error {
	return t.tx.QueryRowContext(ctx, query, args...).Scan(dest...)
}

func (t sqlTx) handle(ctx context.Context, events []*Event) error { return t.call(ctx, t.tx, events) }
func (t sqlTx) rollback(context.Context) error                    { return t.tx.Rollback() }

func (t sqlTx) commit(ctx context.Context) error {
	if !reportsRollback(t.driver) {
		if _, err := t.tx.ExecContext(ctx, "select"); err != nil { // fails in an aborted transaction
			_ = t.tx.Rollback() // err is the cause
			return err
		}
	}
	return t.tx.Commit()
}

// reportsRollback reports whether a driver is known to fail a commit that was rolled back. Some do not, such as Bun's pgdriver.
// It compares names, because importing a driver would register it.
func reportsRollback(d driver.Driver) bool {
	t := reflect.TypeOf(d)
	return t != nil && t.Kind() == reflect.Pointer && t.Elem().PkgPath() == "github.com/jackc/pgx/v5/stdlib"
}

// chain needs two round trips: only statements without parameters can be sent together. They are those of pgxTx.chain.
func (t sqlTx) chain(ctx context.Context, dest []any, query string, args ...any) error {
	if _, err := t.tx.ExecContext(ctx, "select; commit; "+beginSQL); err != nil {
		return err
	}
	return t.row(ctx, dest, query, args...)
}
