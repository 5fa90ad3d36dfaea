package drift

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// TableWatcher reads the catalog for the published tables of a source, and adds them to their publication. One goroutine may use it at a time.
type TableWatcher struct {
	// Extended means that the watcher has created or extended the publication.
	Extended bool

	source *source.Source
	sql    source.LazySQL
	// members holds what is remembered of each table, by its name.
	members map[string]*member
}

// member is what a TableWatcher remembers of a table.
type member struct {
	// added is the table's OID once it was published, or the role was not allowed to publish it. Until the next start it is not added again:
	// an operator may have dropped it from the publication to unblock the application.
	added uint32
	// version is the table's last Signature.Member.
	version string
	// open holds the transactions that were open when version was first seen, and still are.
	open []slot.Blocker
	// settled is an LSN by which all of them had ended. It is 0 until then.
	settled decoder.LSN
	last    *lastRead
	// warned means that a partition that is not fit yet was logged.
	warned bool
}

// NewTableWatcher returns a watcher that is not connected yet.
func NewTableWatcher(src *source.Source) *TableWatcher {
	return &TableWatcher{source: src, sql: src.UnwatchedSQL("tables"), members: map[string]*member{}}
}

// Read returns a reading of the tables as Source.DescribeTables has found them. With strict, a table that cannot be published is an error.
func (w *TableWatcher) Read(ctx context.Context, sql *pgx.Conn, strict bool) (changes.Reading, error) {
	return w.read(ctx, sql, strict, &changes.Ledger{}, func(o *source.Outbox) (*changes.Shape, error) { return o.Shape, o.Refused })
}

// Again reads the tables as they are now. It examines only those whose catalog rows have changed,
// and looks into the partitions that differ from the ledger.
func (w *TableWatcher) Again(ctx context.Context, known *changes.Ledger) (changes.Reading, error) {
	sql, done, err := w.sql.Borrow(ctx)
	if err != nil {
		return changes.Reading{}, err
	}
	defer done()
	return w.read(ctx, sql, false, known, func(o *source.Outbox) (*changes.Shape, error) { return w.source.ReadShape(ctx, sql, o.Changes) })
}

// maxListedParts bounds the partitions that the checkpoint lists. A table beyond it is copied after any change among its partitions.
const maxListedParts = 4000

// read reads the catalog for all published tables, between two LSNs. It reuses the last result for a table that is unchanged. With strict,
// a refused table is an error; otherwise it gets a Problem.
//
// known is the ledger: the state of the tables that the checkpoint stores. At a start it is empty, with nil Tables, and no result is reused
// or remembered. Through w.see, read may add tables to the publication.
func (w *TableWatcher) read(ctx context.Context, sql *pgx.Conn, strict bool, known *changes.Ledger, shapeOf func(*source.Outbox) (*changes.Shape, error)) (s changes.Reading, err error) {
	s = changes.Reading{Publication: w.source.Config.Slot.TablesPublication, Tables: map[string]changes.Seen{}}
	if len(w.source.Tables) == 0 {
		return s, nil
	}
	if s.Began, err = endOfWAL(ctx, sql); err != nil {
		return s, err
	}
	s.Cached = outboxsql.Major(sql) < 15
	versions, err := w.readVersions(ctx, sql)
	if err != nil {
		return s, err
	}

	// room is how many more partitions the ledger may list. An empty Signature.Shape means that those of a table are not listed.
	room := maxListedParts
	for i, o := range w.source.Tables {
		name := o.Changes.Table
		m := cmp.Or(w.members[name], &member{})
		w.members[name] = m
		if cached := m.unchanged(versions.Tables[i], known.Tables[name]); cached != nil && known.Tables != nil {
			if cached.seen.Parts != nil {
				cached.seen.Checked = versions.Checked
				room -= cached.parts
			}
			s.Tables[name] = cached.seen
			continue
		}

		var seen changes.Seen
		shape, err := shapeOf(o)
		m.last = nil
		if err == nil {
			seen, err = w.see(ctx, sql, m, shape)
		}
		if err == nil {
			seen.Signature.Geometry = source.GeometryOf(shape)
			seen.Signature.Routing = o.Routing(shape)
			seen.Lacking = shape.LackingValue()
			if parts := len(shape.Parts) - 1; parts > room {
				seen.Signature.Shape = ""
			} else {
				room -= parts
			}
			err = readContent(ctx, sql, shape, known.Tables[name], &seen)
		}
		if err == nil && known.Tables != nil { // the shapes of a start are older than the versions
			m.remember(versions.Tables[i], shape, seen)
		}

		var refused *slot.RefusedError
		if errors.As(err, &refused) && !strict {
			seen.OID = versions.OIDs[i]
			seen.Problem = refused.Seen + "; to fix it: " + sqlcaution.Append(refused.Fix)
		} else if err != nil {
			return s, err
		}
		s.Tables[name] = seen
	}

	if known.Publication == "" { // a slot that reads the publication goes on until PostgreSQL objects
		bounded, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
		defer cancel()
		if s.Conflict, err = catalog.ReadConflict(bounded, sql, s.Publication, w.source.Config.Slot.Publication, w.source.Slot.Features); err != nil {
			return s, err
		}
	}
	s.Ended, err = endOfWAL(ctx, sql)
	return s, err
}

func (w *TableWatcher) readVersions(ctx context.Context, sql *pgx.Conn) (catalog.Versions, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	return catalog.ReadVersions(ctx, sql, w.source.TableNames())
}

// readContent adds the partitions and enums of a table.
func readContent(ctx context.Context, sql *pgx.Conn, shape *changes.Shape, known changes.State, seen *changes.Seen) (err error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if len(shape.Parts) > 1 && seen.Signature.Shape != "" {
		seen.Parts, seen.Checked, err = catalog.ReadParts(ctx, sql, shape, known)
	}
	if err == nil && seen.Signature.Labels != "" {
		seen.Enums, err = catalog.ReadEnums(ctx, sql, shape)
	}
	return err
}

func endOfWAL(ctx context.Context, sql *pgx.Conn) (decoder.LSN, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	return outboxsql.InsertLSN(ctx, sql)
}

// isRestoring reports whether pg_restore is connected to the database. Its own statements would fail if the publication had the table
// already. It returns false if the query fails.
func isRestoring(ctx context.Context, sql *pgx.Conn) (yes bool) {
	err := sql.QueryRow(ctx, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore')").Scan(&yes)
	return err == nil && yes
}

// see reads the catalog for a table that is fit. With slot.create, it adds a new table to the publication.
// If the table is not published then, the error is a *slot.RefusedError.
func (w *TableWatcher) see(ctx context.Context, sql *pgx.Conn, m *member, shape *changes.Shape) (seen changes.Seen, err error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	c := w.source.Config.Slot
	read := func() (catalog.Membership, error) {
		return catalog.ReadMembership(ctx, sql, shape, c.TablesPublication, c.Publication, w.source.Slot.Features)
	}

	in, err := read()
	dropped := m.added != 0 && in.Remedy == catalog.Create // a restore drops the publication, and then creates it itself
	mayAdd := c.Create && m.added != shape.OID && !dropped
	isAbsent := err == nil && in.Absent
	if isAbsent && mayAdd && !isRestoring(ctx, sql) {
		failed := pgx.BeginFunc(ctx, sql, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '2s'; "+in.Fix)
			return err
		})
		if pgerr.Is(failed, pgerr.InsufficientPrivilege) {
			m.added = shape.OID
		}
		in, err = read()
		if failed == nil {
			w.Extended = true
			w.source.Log.Info("added a table to the publication", "table", shape.Name, "publication", c.TablesPublication)
		} else if in.Seen != "" {
			in.Seen += ", and adding the table failed: " + failed.Error()
		}
	}
	if err != nil {
		return seen, err
	}

	if in.Overwrites && in.Remedy == catalog.Alter {
		in.Fix += "; -- only if no other program reads this publication"
	}
	if in.Seen != "" {
		return seen, &slot.RefusedError{Check: "table " + shape.Name, Seen: in.Seen, Fix: in.Fix}
	}

	unfit := shape.NeedsOldRow() && !shape.Full && len(shape.Parts) > 1
	if unfit && !m.warned {
		w.source.Log.Warn("an empty partition lacks REPLICA IDENTITY FULL; its first row will suspend the table", "table", shape.Name,
			"hint", "run the SQL of tidegate init --sql")
	}
	m.warned = unfit

	m.added = shape.OID
	err = m.settle(ctx, sql, in.Signature.Member)
	seen = changes.Seen{OID: shape.OID, Signature: in.Signature, Settled: m.settled}
	if len(m.open) > 0 {
		seen.Blocker = m.open[0].String()
	}
	return seen, err
}

// settle notes the WAL position once the transactions have ended that were open when the table was published. It does not wait. Each
// reading calls it again, until m.settled is not 0. Another version of the table's membership starts over with the transactions that are
// open then.
func (m *member) settle(ctx context.Context, sql *pgx.Conn, version string) error {
	if m.version == version && m.settled != 0 {
		return nil
	}
	now, err := slot.Blockers(ctx, sql, 0)
	if err != nil {
		return err
	}
	if m.version != version {
		m.version = version
		m.open = slices.Clone(now)
		m.settled = 0
	}
	m.open = slices.DeleteFunc(m.open, func(was slot.Blocker) bool {
		return !slices.ContainsFunc(now, func(b slot.Blocker) bool { return b.XID == was.XID })
	})
	if len(m.open) == 0 {
		m.settled, err = position(ctx, sql)
	}
	return err
}

// Part returns how a partition is attached to a table now. It is zero if it is not.
func (w *TableWatcher) Part(ctx context.Context, shape *changes.Shape, oid uint32) (changes.SeenPart, error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	sql, done, err := w.sql.Borrow(ctx)
	if err != nil {
		return changes.SeenPart{}, err
	}
	defer done()
	return catalog.ReadPart(ctx, sql, shape, oid)
}

// Position returns an LSN after every commit so far. The stream passes it soon, even on an idle server.
func (w *TableWatcher) Position(ctx context.Context) (decoder.LSN, error) {
	sql, done, err := w.sql.Borrow(ctx)
	if err != nil {
		return 0, err
	}
	defer done()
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
