package source

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// idsPage explains how to give an outbox other message ids on purpose.
const idsPage = "docs/running.md#rename-an-outbox-or-replace-its-id"

// entries returns the entries of the bucket of parked rows whose keys match a pattern, also deleted ones.
func (r Records) entries(ctx context.Context, pattern string) (all []*publish.Message, err error) {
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

// idRecords holds the id records of a source.
type idRecords struct {
	byTable map[string]missing.PublishedAs
	// revisions holds the revision of each key, also of a deleted one.
	revisions map[string]uint64
	// deleted is set if an operator has deleted a record, to allow other ids.
	deleted bool
}

func (r Records) readIDs(ctx context.Context) (idRecords, error) {
	all := idRecords{byTable: map[string]missing.PublishedAs{}, revisions: map[string]uint64{}}
	entries, err := r.entries(ctx, parking.IDsKeys(r.sourceName()))
	for _, m := range entries {
		all.revisions[m.Key()] = m.Seq
		var p missing.PublishedAs
		if exactjson.Unmarshal(m.Data, &p) == nil {
			all.byTable[p.Table] = p
		} else {
			all.deleted = true
		}
	}
	return all, err
}

// of returns the record of a table, which has no Table if none is stored.
func (all idRecords) of(table string) missing.PublishedAs {
	if p, stored := all.byTable[table]; stored {
		return p
	}
	return missing.PublishedAs{OtherIDs: all.deleted}
}

// StoredIDs returns the id record of an outbox as it is stored.
func (r Records) StoredIDs(ctx context.Context, o *Outbox) (missing.PublishedAs, error) {
	all, err := r.readIDs(ctx)
	return all.of(o.Table.Name), err
}

// CurrentIDs returns the id record of an outbox as a bridge would store it now.
func (r Records) CurrentIDs(ctx context.Context, sql *pgx.Conn, o *Outbox) (missing.PublishedAs, error) {
	stored, err := r.StoredIDs(ctx, o)
	if err != nil {
		return stored, err
	}
	return o.nextIDs(ctx, sql, stored)
}

func (o *Outbox) nextIDs(ctx context.Context, sql *pgx.Conn, stored missing.PublishedAs) (missing.PublishedAs, error) {
	t, err := o.Fitting(ctx, sql)
	if t == nil {
		return stored, err
	}
	return stored.Next(ctx, sql, t, o.StreamName)
}

// RecordIDs stores and returns CurrentIDs. A bridge calls it before it publishes the outbox, and after CheckIDs.
func (r Records) RecordIDs(ctx context.Context, sql *pgx.Conn, o *Outbox) (missing.PublishedAs, error) {
	all, err := r.readIDs(ctx)
	stored := all.of(o.Table.Name)
	if err != nil {
		return stored, err
	}
	next, err := o.nextIDs(ctx, sql, stored)
	if err != nil || next == stored {
		return next, err
	}
	data, err := exactjson.Marshal(next)
	if err != nil {
		return next, err
	}
	key := parking.IDsKey(r.sourceName(), o.Table.Name)
	_, err = r.conn.Put(ctx, key, data, all.revisions[key])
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

// CheckIDs returns an *exitcode.Error if published rows would get message ids by which their messages cannot be found: an outbox was
// renamed, its id was replaced, or the source has another name. So it does if polling would take marked rows for pending ones, or
// read a row under two names. It changes nothing.
func (r Records) CheckIDs(ctx context.Context, sql *pgx.Conn) error {
	if err := r.source.checkNested(ctx, sql); err != nil {
		return err
	}
	all, err := r.readIDs(ctx)
	if err != nil {
		return err
	}
	started, err := r.hasProgress(ctx, all)
	if err != nil {
		return err
	}
	streams := r.newTracer()
	for _, o := range r.source.Outboxes {
		t, err := o.Fitting(ctx, sql)
		if err != nil {
			return err
		}
		if t == nil {
			continue
		}
		names := nameCheck{records: r, sql: sql, tracer: streams, ids: all, outbox: o, table: t}
		err = names.checkFormerTable(ctx)
		if err == nil && !started {
			err = names.checkFormerSource(ctx)
		}
		if err == nil && r.source.Polls() {
			err = r.checkPolledMark(ctx, sql, t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// renameBack returns the advice for an outbox that had another name.
func (s *Source) renameBack(former string) string {
	steps := []string{"give it its former name and schema", "set outboxes[].table: " + config.InlineYAML(former)}
	if !s.Polls() {
		steps = append(steps, "start the bridge", "run tidegate parked retry --all if rows are parked")
	}
	return strings.Join(steps, "; ")
}
