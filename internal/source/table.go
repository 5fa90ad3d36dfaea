package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

// AnswerTimeout bounds statements that PostgreSQL answers at once, because a broken connection may stay silent.
const AnswerTimeout = 30 * time.Second

// CloseSQL closes a connection, even if ctx has ended. It may be called more than once.
func CloseSQL(ctx context.Context, sql *pgx.Conn) { _ = sql.Close(context.WithoutCancel(ctx)) }

// CountAll runs a query that counts rows. Row security is off, so a role that may not
// see every row gets an error instead of a lower count.
func CountAll(ctx context.Context, sql *pgx.Conn, query string, args ...any) (n int64, err error) {
	var batch pgx.Batch // it is one transaction
	batch.Queue(outboxsql.SetLocal("row_security = off"))
	batch.Queue(query, args...).QueryRow(func(row pgx.Row) error { return row.Scan(&n) })
	err = pgsession.SendBatch(ctx, sql, &batch)
	return n, err
}

// ReadTimeZone reads the server's time zone and applies it to created_at columns without a time zone. Values are wrong if the
// application's sessions set another one. It writes Table.Zone of every outbox, without a lock.
func (s *Source) ReadTimeZone(ctx context.Context, sql *pgx.Conn) error {
	name, zone, err := outboxsql.ReadServerZone(ctx, sql)
	if err != nil {
		return fmt.Errorf("read time zone: %w", err)
	}
	if zone == nil {
		s.Log.Warn("unknown time zone; times without a zone are read as UTC", "zone", name)
		zone = time.UTC
	}
	for _, o := range s.Outboxes {
		o.Table.Zone = zone
	}
	return nil
}

// CheckColumns binds every outbox to the columns of its table, so that a wrong mapping is found at the start and not at the first
// row. If a table does not fit, the error is an *event.SchemaError. It is an *outboxsql.KeyError only if a slot can read the rows of every outbox.
func (s *Source) CheckColumns(ctx context.Context, sql *pgx.Conn, described Described) error {
	faults, err := s.ColumnFaults(ctx, sql, described)
	if err != nil {
		return err
	}

	var unfitKey error
	for _, o := range s.Outboxes {
		switch fault := faults[o]; {
		case errorpolicy.IsUnfitKey(fault):
			unfitKey = cmp.Or(unfitKey, fault)
		case fault != nil:
			return fault
		}
	}
	return unfitKey
}

// ColumnFaults returns the error of CheckColumns for each outbox, or nil for one that fits. Missing tables are left to the check of the publication.
// The first call that finds readable columns also pins them: an optional column that disappears later is then an error. See event.Binding.Pin.
func (s *Source) ColumnFaults(ctx context.Context, sql *pgx.Conn, described Described) (map[*Outbox]error, error) {
	unsent, err := s.ReadUnsent(ctx, sql, s.Outboxes)
	if err != nil {
		return nil, err
	}
	faults := map[*Outbox]error{}
	for _, o := range s.Outboxes {
		faults[o] = s.columnFault(o, described[o.Table.Name], unsent)
	}
	return faults, nil
}

func (s *Source) columnFault(o *Outbox, opened outboxsql.Opened, unsent Unsent) error {
	t := opened.Table
	switch {
	case errors.Is(opened.Unfit, outboxsql.ErrMissing):
		return nil
	case errorpolicy.IsUnfitKey(opened.Unfit): // a slot goes on publishing, so the rest applies
		t = outboxsql.Partial(o.Spec(), opened.Columns)
	case opened.Unfit != nil:
		return opened.Unfit
	}

	if err := unsent.requireSent(o); err != nil {
		return err
	}
	t.Binding.Pin()
	s.LogUnnamed(o, t.Binding)
	return opened.Unfit
}

// RequireOrder returns an error if no column defines the order of an outbox's rows, unless allowed is set. Such rows are then
// published by created_at, which is when their transactions began, or by id if created_at is not mapped.
func (s *Source) RequireOrder(ctx context.Context, sql *pgx.Conn, allowed bool) error {
	described, err := s.Describe(ctx, sql)
	if err != nil {
		return err
	}
	for _, o := range s.Kept() {
		t := described.Fitting(o)
		if t == nil {
			continue
		}
		switch by, unordered := t.Order(); {
		case unordered == nil:
		case !allowed:
			return errorpolicy.Fatal(unordered)
		default:
			s.Log.Warn("no column defines the order of the rows; they may be published out of commit order", "table", o.Table.Name, "order_by", by.String())
		}
	}
	return nil
}

// Fitting opens the outbox's table. It returns nil if the table is missing or does not fit, which other checks report.
func (o *Outbox) Fitting(ctx context.Context, q outboxsql.Querier) (*outboxsql.Table, error) {
	t, err := outboxsql.Open(ctx, q, o.Spec())
	if errorpolicy.IsSchema(err) || errors.Is(err, outboxsql.ErrMissing) {
		return nil, nil
	}
	return t, err
}

// EnsurePublication checks that the publication includes the tables, or creates it.
func (s *Source) EnsurePublication(ctx context.Context, sql *pgx.Conn, tables []string, create bool) error {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	_, err := slot.EnsurePublication(ctx, sql, s.Slot.Publication, tables, create)
	return err
}

// Inspect connects to PostgreSQL, and checks the server and the slot. If the slot is lost, LostSlot
// finds that in the error, and the connection stays open. After any other error the connection is nil. The caller closes one that is not. Inspect
// also calls ReadTimeZone.
func (s *Source) Inspect(ctx context.Context) (*pgx.Conn, *slot.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	sql, err := slot.ConnectSQL(ctx, s.Slot, "setup")
	if err != nil {
		return nil, nil, err
	}
	srv, err := slot.Inspect(ctx, sql, s.Slot)
	if err == nil {
		err = s.ReadTimeZone(ctx, sql)
	}
	if err == nil {
		err = srv.Check(s.Slot)
	}
	if err != nil && LostSlot(err) == nil {
		CloseSQL(ctx, sql)
		return nil, srv, err
	}
	return sql, srv, err
}

// LostSlot returns the *slot.LostError in err's chain, or nil.
func LostSlot(err error) error {
	if lost := (*slot.LostError)(nil); errors.As(err, &lost) {
		return lost
	}
	return nil
}
