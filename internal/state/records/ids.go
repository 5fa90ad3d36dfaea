package records

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Entries returns the entries of the bucket of parked rows whose keys match a pattern, also deleted ones.
func (r Store) Entries(ctx context.Context, pattern string) (all []*publish.Message, err error) {
	for after := uint64(0); ; {
		m, err := r.conn.Next(ctx, pattern, after)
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

// IDs holds the id records of a source.
type IDs struct {
	ByTable map[string]missing.PublishedAs
	// Revisions holds the revision of each key, also of a deleted one.
	Revisions map[string]uint64
	// deleted is set if an operator has deleted a record, to allow other ids.
	deleted bool
}

// ReadIDs returns the id records of all tables that the source has published.
func (r Store) ReadIDs(ctx context.Context) (IDs, error) {
	all := IDs{ByTable: map[string]missing.PublishedAs{}, Revisions: map[string]uint64{}}
	entries, err := r.Entries(ctx, parking.IDsKeys(r.sourceName()))
	for _, m := range entries {
		all.Revisions[m.Key()] = m.Seq
		var p missing.PublishedAs
		if exactjson.Unmarshal(m.Data, &p) == nil {
			all.ByTable[p.Table] = p
		} else {
			all.deleted = true
		}
	}
	return all, err
}

// of returns the record of a table, which has no Table if none is stored.
func (all IDs) of(table string) missing.PublishedAs {
	if p, stored := all.ByTable[table]; stored {
		return p
	}
	return missing.PublishedAs{OtherIDs: all.deleted}
}

// StoredIDs returns the id record of an outbox as it is stored.
func (r Store) StoredIDs(ctx context.Context, o *source.Outbox) (missing.PublishedAs, error) {
	all, err := r.ReadIDs(ctx)
	return all.of(o.Table.Name), err
}

// CurrentIDs returns the id record of an outbox as a bridge would store it now.
func (r Store) CurrentIDs(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (missing.PublishedAs, error) {
	stored, err := r.StoredIDs(ctx, o)
	if err != nil {
		return stored, err
	}
	return nextIDs(ctx, sql, o, stored)
}

func nextIDs(ctx context.Context, sql *pgx.Conn, o *source.Outbox, stored missing.PublishedAs) (missing.PublishedAs, error) {
	t, err := o.Fitting(ctx, sql)
	if t == nil {
		return stored, err
	}
	return stored.Next(ctx, sql, t, o.StreamName)
}

// RecordIDs stores and returns CurrentIDs. A bridge calls it before it publishes the outbox, and after CheckIDs.
func (r Store) RecordIDs(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (missing.PublishedAs, error) {
	all, err := r.ReadIDs(ctx)
	stored := all.of(o.Table.Name)
	if err != nil {
		return stored, err
	}
	next, err := nextIDs(ctx, sql, o, stored)
	if err != nil || next == stored {
		return next, err
	}
	data, err := exactjson.Marshal(next)
	if err != nil {
		return next, err
	}
	key := parking.IDsKey(r.sourceName(), o.Table.Name)
	_, err = r.conn.Put(ctx, key, data, all.Revisions[key])
	switch {
	case errors.Is(err, publish.ErrChanged): // by another instance, for the same reason
	case errors.As(err, new(*jetstream.APIError)): // a full bucket does not stop publishing
		r.source.Log.Warn("cannot record how message ids are made; retrying at the next start", "table", o.Table.Name, "error", err)
	case err != nil:
		return next, errorpolicy.FromNATS(err)
	case stored.Table != "" && next.OtherIDs && !next.Keys.SameTime(stored.Keys):
		r.source.Log.Warn("created_at has changed; older rows may get other message ids if they are published again", "table", o.Table.Name)
	}
	return next, nil
}
