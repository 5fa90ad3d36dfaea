package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ReadCatalog reads the catalog of the outboxes' publication, with the tables of their features. It keeps the tables of known, an earlier
// catalog or nil, that were dropped.
func (s *Source) ReadCatalog(ctx context.Context, sql *pgx.Conn, known *slot.Catalog) (*slot.Catalog, error) {
	now, err := slot.ReadCatalog(ctx, sql, s.Slot.Publication, s.Slot.Tables)
	if err != nil {
		return nil, err
	}
	if err := now.KeepDropped(ctx, sql, known, s.Slot.Tables); err != nil {
		return nil, err
	}

	var features []string
	for _, o := range s.Outboxes {
		if o.Features != nil {
			features = append(features, o.Features.Table)
		}
	}
	if err := now.ReadFeatures(ctx, sql, known, features, s.Slot.Features); err != nil {
		return nil, err
	}

	dropped := now.Dropped()
	for _, o := range s.Outboxes { // known lacks the features of an outbox that was listed again, or that 0.12.0 or earlier has published
		if o.Features == nil || !dropped.Has(o.Table.Name) {
			continue
		}
		if _, has := now.Features[o.Features.Table]; !has {
			now.Features[o.Features.Table] = slot.FeatureTable{Absent: true}
		}
	}
	return now, nil
}

// EnsureRemaining is EnsurePublication without the tables that were dropped since known, which may be nil.
func (s *Source) EnsureRemaining(ctx context.Context, sql *pgx.Conn, known *slot.Catalog, tables []string, create bool) error {
	isDropped := func(now *slot.Catalog, table string) bool { return now.Dropped().Has(table) }
	return s.checkRemaining(ctx, sql, known, tables, isDropped, func(remaining []string) error {
		return s.EnsurePublication(ctx, sql, remaining, create)
	})
}

// checkRemaining calls check until it passes, or until no further table that is gone explains its failure. A table can be dropped at any
// moment, so the catalog is read after the failure.
func (s *Source) checkRemaining(ctx context.Context, sql *pgx.Conn, known *slot.Catalog, tables []string,
	isGone func(now *slot.Catalog, table string) bool, check func(remaining []string) error,
) error {
	for {
		failed := check(tables)
		if failed == nil || known == nil || sql.IsClosed() {
			return failed
		}

		reading, cancel := context.WithTimeout(ctx, AnswerTimeout)
		now, err := s.ReadCatalog(reading, sql, known)
		cancel()
		if err != nil {
			return err
		}
		remaining := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return isGone(now, table) })
		if len(remaining) == len(tables) {
			return failed
		}
		tables = remaining
	}
}

// AbsentOutboxes returns the outboxes whose names no table has, in the order of the configuration.
func (s *Source) AbsentOutboxes(ctx context.Context, sql *pgx.Conn) (absent []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	const query = `SELECT ARRAY(SELECT name FROM unnest($1::text[]) WITH ORDINALITY AS named (name, n) WHERE NOT EXISTS (` + pgcatalog.OIDOfNamed + `) ORDER BY n)`
	if err := sql.QueryRow(ctx, query, s.OutboxNames()).Scan(&absent); err != nil {
		return nil, fmt.Errorf("look for the outboxes: %w", err)
	}
	return absent, nil
}

// LeaveOut makes the named outboxes, which were dropped, no longer Replayable, so that a comparison or a replay goes on with the others.
// The caller must say that they are not compared. Any goroutine may call it.
func (s *Source) LeaveOut(dropped []string) {
	for _, o := range s.Outboxes {
		o.dropped.Store(slices.Contains(dropped, o.Table.Name))
	}
}

// IsDropped reports whether LeaveOut has named the outbox.
func (o *Outbox) IsDropped() bool { return o.dropped.Load() }

// Remaining returns the tables of the outboxes that LeaveOut has not named.
func (s *Source) Remaining() (tables []string) {
	for _, o := range s.Outboxes {
		if !o.IsDropped() {
			tables = append(tables, o.Table.Name)
		}
	}
	return tables
}

// AdviseOnDropped returns the step for dropped outboxes. it is the pronoun for them.
func (s *Source) AdviseOnDropped(it string) string {
	if len(s.Outboxes) == 1 && len(s.Tables) == 0 {
		return "end the source with tidegate remove; or create the table again, and run tidegate recover"
	}
	return "remove " + it + " from outboxes, and restart the bridge"
}

// RemovedOutbox returns a stand-in for an outbox that is no longer configured. It maps no column, and serves only to park rows.
func RemovedOutbox(table string) *Outbox {
	o := &Outbox{Config: &config.Outbox{Table: table}, Table: &event.Table{Name: table, Kind: event.KindEvent}, Removed: true}
	o.UnreadableAggregate = event.AggregateKey(nil, table, nil, nil)
	o.TableQueueKey = parking.AggregateOf(o.UnreadableAggregate)
	return o
}
