package drift

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/table"
	"github.com/tidegate-cdc/tidegate/slot"
)

// TableWatcher surveys the published tables of a source, and adds them to their publication. One goroutine may use it at a time.
type TableWatcher struct {
	Extended bool // it has created or extended the publication

	source  *source.Source
	sql     source.LazySQL
	members map[string]*member // by table
}

// member is what a TableWatcher remembers of a table.
type member struct {
	// added is the table's OID once it was published, or the role was not allowed to publish it. Until the next start it is not added again:
	// an operator may have dropped it from the publication to unblock the application.
	added   uint32
	version string         // Signature.Member
	open    []slot.Blocker // transactions that were open when version was first seen, and still are
	settled decoder.LSN
}

// NewTableWatcher returns a watcher that is not connected yet.
func NewTableWatcher(src *source.Source) *TableWatcher {
	return &TableWatcher{source: src, sql: src.LazySQL("tables"), members: map[string]*member{}}
}

// Survey surveys the tables as Source.DescribeTables has found them. With strict, a table that cannot be published is an error.
func (w *TableWatcher) Survey(ctx context.Context, sql *pgx.Conn, strict bool) (changes.Survey, error) {
	return w.survey(ctx, sql, strict, func(o *source.Outbox) (*changes.Shape, error) { return o.Shape, o.Refused })
}

// Again surveys the tables as they are now, on the watcher's own connection.
func (w *TableWatcher) Again(ctx context.Context) (changes.Survey, error) {
	sql, err := w.sql.Conn(ctx)
	if err != nil {
		return changes.Survey{}, err
	}
	return w.survey(ctx, sql, false, func(o *source.Outbox) (*changes.Shape, error) { return w.source.ReadShape(ctx, sql, o.Changes) })
}

func (w *TableWatcher) survey(ctx context.Context, sql *pgx.Conn, strict bool, shapeOf func(*source.Outbox) (*changes.Shape, error)) (changes.Survey, error) {
	s := changes.Survey{Publication: w.source.Config.Slot.TablesPublication, Tables: map[string]changes.Seen{}}
	for _, o := range w.source.Tables {
		var seen changes.Seen
		shape, err := shapeOf(o)
		if err == nil {
			seen, err = w.see(ctx, sql, shape)
		}
		if err == nil {
			seen.Signature.Geometry, seen.Signature.Routing = source.GeometryOf(shape), o.Changes.Routing(shape.Geometry >= 0)
		}
		if refused := (*slot.RefusedError)(nil); errors.As(err, &refused) && !strict {
			seen.Problem = refused.Seen + "; to fix it: " + refused.Fix
		} else if err != nil {
			return s, err
		}
		s.Tables[o.Changes.Table] = seen
	}
	return s, nil
}

// see surveys a table that is fit. If it is not published, the error is a *slot.RefusedError.
func (w *TableWatcher) see(ctx context.Context, sql *pgx.Conn, shape *changes.Shape) (seen changes.Seen, err error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	c, m := w.source.Config.Slot, cmp.Or(w.members[shape.Name], &member{})
	w.members[shape.Name] = m
	read := func() (table.Membership, error) {
		return table.ReadMembership(ctx, sql, shape, c.TablesPublication, c.Publication, w.source.Slot.Features)
	}
	in, err := read()
	if err == nil && in.Absent && c.Create && m.added != shape.OID {
		failed := pgx.BeginFunc(ctx, sql, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '2s'; "+in.Fix)
			return err
		})
		if pg := (*pgconn.PgError)(nil); errors.As(failed, &pg) && pg.Code == "42501" { // insufficient_privilege
			m.added = shape.OID
		}
		if in, err = read(); failed == nil {
			w.Extended = true
			w.source.Log.Info("added a table to the publication", "table", shape.Name, "publication", c.TablesPublication)
		} else if in.Seen != "" {
			in.Seen += ", and adding the table failed: " + failed.Error()
		}
	}
	if err != nil {
		return seen, err
	}
	if in.Overwrites {
		in.Fix += "; -- only if no other program reads this publication"
	}
	if in.Seen != "" {
		return seen, &slot.RefusedError{Check: "table " + shape.Name, Seen: in.Seen, Fix: in.Fix}
	}
	m.added = shape.OID
	err = m.settle(ctx, sql, in.Signature.Member)
	if seen = (changes.Seen{OID: shape.OID, Signature: in.Signature, Settled: m.settled}); len(m.open) > 0 {
		seen.Blocker = m.open[0].String()
	}
	return seen, err
}

// settle notes the WAL position once the transactions have ended that were open when the table was published. It does not wait.
func (m *member) settle(ctx context.Context, sql *pgx.Conn, version string) error {
	if m.version == version && m.settled != 0 {
		return nil
	}
	now, err := slot.Blockers(ctx, sql, 0)
	if err != nil {
		return err
	}
	if m.version != version {
		m.version, m.open, m.settled = version, slices.Clone(now), 0
	}
	m.open = slices.DeleteFunc(m.open, func(was slot.Blocker) bool {
		return !slices.ContainsFunc(now, func(b slot.Blocker) bool { return b.XID == was.XID })
	})
	if len(m.open) == 0 {
		m.settled, err = position(ctx, sql)
	}
	return err
}

// Position returns an LSN after every commit so far. The stream passes it soon, even on an idle server.
func (w *TableWatcher) Position(ctx context.Context) (decoder.LSN, error) {
	sql, err := w.sql.Conn(ctx)
	if err != nil {
		return 0, err
	}
	return position(ctx, sql)
}

// position takes a transaction ID, so that a commit record follows the LSN.
func position(ctx context.Context, sql *pgx.Conn) (decoder.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	var lsn string
	if err := sql.QueryRow(ctx, "SELECT pg_current_wal_insert_lsn()::text, pg_current_xact_id()::text").Scan(&lsn, nil); err != nil {
		return 0, err
	}
	return decoder.ParseLSN(lsn)
}

// Disconnect closes the watcher's connection.
func (w *TableWatcher) Disconnect(ctx context.Context) { w.sql.Close(ctx) }
