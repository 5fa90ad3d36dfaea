package records

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Entries returns the entries of the bucket of parked rows whose keys match a pattern. That includes the markers of deleted keys, so
// callers test each with kvrecord.Exists. If the bucket does not exist, there are none.
func (s Store) Entries(ctx context.Context, pattern string) (all []*publish.Message, err error) {
	for after := uint64(0); ; {
		m, err := s.conn.Next(ctx, pattern, after)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, nil
		}
		if m == nil {
			return all, errorpolicy.FromNATS(err)
		}
		all = append(all, m)
		after = m.Seq
	}
}

// IDsRecord describes the id record that is stored under key, with the advice that an operator gets if it is damaged. table is the
// name of its outbox, or "" if that is not known.
func IDsRecord(key, table string) kvrecord.Record[missing.PublishedAs] {
	return kvrecord.Record[missing.PublishedAs]{
		Key: key, Table: table, Holds: "the record of how the message ids of " + cmp.Or(table, "an outbox") + " are made",
		Step: "make sure that the outbox has the name, the id column and the created_at with which it was last published, and run: " + kvrecord.DeleteCommand(key),
	}
}

// IDs holds the id records of a source. An id record says from which table and columns the message ids of an outbox are made.
type IDs struct {
	// ByTable holds the records that exist and are not damaged, by the name of their table.
	ByTable map[string]missing.PublishedAs
	// versions holds the version of each key, also of a deleted one. A write needs it, to notice that another process has written first.
	versions map[string]kvrecord.Version
	// deleted is set if any id record of the source was deleted. An operator does that to allow other message ids, as after renaming a
	// table. The deleted record may be that of any table's former name, so Of sets OtherIDs and RecordDeleted for every table that has no
	// record.
	deleted bool
	// deletedAt is the revision of the last deletion.
	deletedAt uint64
	// damaged holds the error of each damaged record, by the name of its table. If the record belongs to no configured outbox, its table
	// is not known, and the error is under "".
	damaged map[string]error
}

// ReadIDs returns the id records of all tables that the source has published. A damaged one is no error until Of needs it.
func (s Store) ReadIDs(ctx context.Context) (IDs, error) {
	all := IDs{ByTable: map[string]missing.PublishedAs{}, versions: map[string]kvrecord.Version{}, damaged: map[string]error{}}
	tables := map[string]string{} // by key
	for _, o := range s.source.Outboxes {
		tables[parking.IDsKey(s.sourceName(), o.Table.Name)] = o.Table.Name
	}
	entries, err := s.Entries(ctx, parking.IDsKeys(s.sourceName()))
	for _, m := range entries {
		table := tables[m.Key()]
		p, version, damaged := IDsRecord(m.Key(), table).Decode(m)
		all.versions[m.Key()] = version
		switch {
		case damaged != nil:
			all.damaged[table] = damaged
		case kvrecord.Exists(m):
			all.ByTable[p.Table] = p
		default:
			all.deleted, all.deletedAt = true, version.Revision
		}
	}
	return all, err
}

// WereWritten reports whether the source has ever had an id record, which shows that it has started before. Damaged and deleted records
// count too.
func (all IDs) WereWritten() bool { return len(all.versions) > 0 }

// Exist reports whether the source has an id record now. A damaged record counts, and a deleted one does not.
func (all IDs) Exist() bool { return len(all.ByTable)+len(all.damaged) > 0 }

// AwaitsNewName reports whether the last change of the id records was a deletion. An operator has then allowed other message ids, and no
// bridge has recorded them yet.
func (all IDs) AwaitsNewName() bool {
	for _, v := range all.versions {
		if v.Revision > all.deletedAt {
			return false
		}
	}
	return all.deleted
}

// Has reports whether a table has an id record, which shows that the source has published it. A damaged record counts.
func (all IDs) Has(table string) bool {
	return all.ByTable[table].Table != "" || all.damaged[table] != nil
}

// Of returns the id record of a table. If none is stored, the result has no Table.
//
// It returns an error if the table's record is damaged. It also does if the table has no record, and that of a table which is not
// configured is damaged: this table may be that one under a new name.
func (all IDs) Of(table string) (missing.PublishedAs, error) {
	if p, stored := all.ByTable[table]; stored {
		return p, nil
	}
	return missing.PublishedAs{OtherIDs: all.deleted, RecordDeleted: all.deleted}, cmp.Or(all.damaged[table], all.damaged[""])
}

// StoredIDs returns the id record of an outbox as it is stored. It reads the records of all outboxes, so a loop calls ReadIDs instead.
func (s Store) StoredIDs(ctx context.Context, o *source.Outbox) (missing.PublishedAs, error) {
	all, err := s.ReadIDs(ctx)
	if err != nil {
		return missing.PublishedAs{}, err
	}
	return all.Of(o.Table.Name)
}

// CurrentIDs returns the id record that a bridge would store for an outbox if it started now. It stores nothing. If the table is
// missing or does not fit the configuration, it returns the stored record.
func (s Store) CurrentIDs(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (missing.PublishedAs, error) {
	stored, err := s.StoredIDs(ctx, o)
	if err != nil {
		return stored, err
	}
	t, err := o.Fitting(ctx, sql)
	if t == nil {
		return stored, err
	}
	return stored.Next(ctx, sql, t, o.StreamName)
}

// RecordIDs brings the id record of an outbox up to date, and returns it. A bridge calls it after CheckIDs, and before it publishes the
// outbox. all is the result of ReadIDs. t is the outbox's table, or nil if that is missing or does not fit the configuration. The record
// then stays as it is.
//
// A nil error does not prove that the record was stored. It is no error if JetStream refuses the write, or if another instance has written
// first.
func (s Writer) RecordIDs(ctx context.Context, sql *pgx.Conn, all IDs, o *source.Outbox, t *outboxsql.Table) (missing.PublishedAs, error) {
	stored, err := all.Of(o.Table.Name)
	if err != nil || t == nil {
		return stored, err
	}
	next, err := stored.Next(ctx, sql, t, o.StreamName)
	if err != nil || next == stored {
		return next, err
	}
	key := parking.IDsKey(s.sourceName(), o.Table.Name)
	_, err = IDsRecord(key, o.Table.Name).Write(ctx, s.lock, s.conn, next, all.versions[key])
	switch {
	case errors.Is(err, publish.ErrChanged): // another instance has just stored the same update
	case errors.As(err, new(*jetstream.APIError)): // a full bucket does not stop publishing
		s.source.Log.Warn("cannot record how message ids are made; retrying at the next start", "table", o.Table.Name, "error", err)
	case err != nil:
		return next, errorpolicy.FromNATS(err)
	case stored.Table != "" && next.OtherIDs && !next.Keys.SameTime(stored.Keys):
		s.source.Log.Warn("created_at has changed; older rows may get other message ids if they are published again", "table", o.Table.Name)
	}
	return next, nil
}
