package earlier

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// Added finds out who has marked the rows of outboxes that are new to a polling source, as far as NATS knows. It may have been restored
// from a backup that is older than they are.
//
// It reads the id records and each stream only once, so a bridge can ask again and again while an outbox waits. That is safe,
// because an instance records a takeover before it publishes. Only one goroutine may use it.
type Added struct {
	search Search
	sql    *pgx.Conn
	ids    memo[struct{}, records.IDs]
	// began holds the oldest events of each outbox that has any, by stream and table.
	began memo[string, map[string]outboxsql.Beginning]
}

// Added returns an Added that reads the outboxes on sql. If that is nil, it opens a connection whenever it needs one.
func (s Search) Added(sql *pgx.Conn) *Added { return &Added{search: s, sql: sql} }

// Use returns the PolledUse of an outbox that has marks, but no record in NATS. If its stream has no event of it either, the error is an
// UndecidedError. For any other outbox, the result is zero.
func (a *Added) Use(ctx context.Context, o *source.Outbox) (use PolledUse, err error) {
	if unknown, err := a.isUnknown(ctx, o); !unknown {
		return use, err
	}
	sql := a.sql
	if sql == nil {
		if sql, err = a.search.source.ConnectSQL(ctx, "takeover"); err != nil {
			return use, err
		}
		defer source.CloseSQL(ctx, sql)
	}
	return a.readUse(ctx, sql, o)
}

// undecided returns the outboxes for which Use asks.
func (a *Added) undecided(ctx context.Context) (all []*source.Outbox, err error) {
	for _, o := range a.search.source.Outboxes {
		if _, err := a.Use(ctx, o); errors.As(err, new(UndecidedError)) {
			all = append(all, o)
		} else if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// isUnknown reports whether an outbox may have marks of another relay, and NATS has no record of it. A damaged record counts as one. A table
// that was just renamed is known under its former name.
func (a *Added) isUnknown(ctx context.Context, o *source.Outbox) (bool, error) {
	if !o.TakesOver() {
		return false, nil
	}
	store := a.search.records
	ids, err := a.ids.ask(struct{}{}, func() (records.IDs, error) { return store.ReadIDs(ctx) })
	if err != nil || ids.Has(o.Table.Name) || ids.AwaitsNewName() {
		return false, err
	}
	if was, err := store.PolledWith(ctx, o.Table.Name); err != nil || was.Column != "" {
		return false, errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
	}
	takeover, err := store.Takeover(ctx, o)
	return err == nil && !takeover.Recorded, errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
}

// readUse looks for the marks and the events of an outbox that isUnknown.
func (a *Added) readUse(ctx context.Context, sql *pgx.Conn, o *source.Outbox) (use PolledUse, err error) {
	t, err := o.Fitting(ctx, sql)
	if t == nil || !t.Has(t.MarkColumn()) {
		return use, err
	}
	marked, err := anyRow(ctx, sql, t, t.Done())
	if err != nil {
		return use, fmt.Errorf("look for marked rows of %s: %w", t.Name, err)
	}
	if !marked {
		return use, nil
	}

	all, err := a.began.ask(o.StreamName, func() (map[string]outboxsql.Beginning, error) { return a.readBeginnings(ctx, o.StreamName) })
	if err != nil {
		return use, err
	}
	if began, hasEvents := all[t.Name]; hasEvents {
		return PolledUse{PriorUse: Published, TakesOver: true, Began: began}, nil
	}
	if still, err := a.isUnknown(ctx, o); !still { // another instance has begun to poll the outbox meanwhile, and may have set the marks
		return use, err
	}
	return use, a.search.ask(o)
}

// readBeginnings returns the oldest events of the source's outboxes at the end of a stream, by table.
func (a *Added) readBeginnings(ctx context.Context, stream string) (map[string]outboxsql.Beginning, error) {
	found, err := a.search.newTracer().read(ctx, stream)
	all := map[string]outboxsql.Beginning{}
	for name, events := range found.byName {
		if name.source == a.search.sourceName() {
			all[name.table] = outboxsql.Beginning{At: events[0].stored, IDs: firstIDs(events)}
		}
	}
	return all, err
}
