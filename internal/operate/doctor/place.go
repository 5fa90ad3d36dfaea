package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkPreviousPlace warns about an outbox of features whose events do not say where a feature was.
func checkPreviousPlace(ctx context.Context, f *Facts) []Finding {
	captures, _ := capture.List(ctx, f.sql) // checkCapture reports the error
	return f.eachOutbox(func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
		t := f.tables[o.Table.Name]
		if o.Features == nil || t == nil || t.outbox == nil {
			return nil
		}
		if locked := f.lockOn(o); locked != nil {
			return locked
		}
		captured := slices.ContainsFunc(captures, func(c capture.Installed) bool { return c.Outbox == o.Table.Name })
		return one(f.previousPlace(ctx, i, o, captured))
	})
}

// previousPlace returns the finding for outbox i. captured is set if capture triggers write it.
// The outbox must have features, and its entry in f.tables must have outbox set.
func (f *Facts) previousPlace(ctx context.Context, i int, o *source.Outbox, captured bool) Finding {
	t := f.tables[o.Table.Name]
	features := f.tables[o.Features.Table]
	canSay := ok("its events can say where a feature was")

	fromWAL := features != nil && canTakePlaceFromWAL(f.config, i, captured)
	if fromWAL && features.identity == "f" {
		return canSay
	}

	hasPlace := t.outbox.Binding.Field("previous_place").Column != ""
	switch {
	case !hasPlace && t.has("previous_place"): // the configuration has unmapped it
		return ok("its column previous_place is not used")
	case !hasPlace && t.outbox.Binding.Field("previous_routing_key").Column == "":
		cause := "no column says where a feature was"
		if canTakePlaceFromWAL(f.config, i, captured) {
			cause = "the WAL does not say where a feature was"
		}
		return found(Warn, cause+", so one that moves or is deleted sends no message to its old area", f.fixPlace(ctx, i, o, captured)...)
	case !t.readable(): // the check reads reports that
		return canSay
	}

	removals, placed, err := countRemovals(ctx, f.sql, t.outbox, isGone(o, t, features))
	switch {
	case err != nil:
		return couldNotCheck("whether the events of deleted features say where they were", err)
	case removals > 0 && placed == 0:
		seen := fmt.Sprintf("no previous place is filled in for the features that were deleted last (%d checked), so no area has received their deletion", removals)
		return found(Warn, seen, f.fixPlace(ctx, i, o, captured)...)
	case fromWAL && features.exists && !writesPlaces(ctx, f.sql, t.outbox):
		const seen = "neither the WAL nor a recent row says where a feature was, so one that moves or is deleted sends no message to its old area"
		return found(Warn, seen, f.fixPlace(ctx, i, o, captured)...)
	}
	return canSay
}

// writesPlaces reports whether one of the newest rows may say where its feature was.
func writesPlaces(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) bool {
	return slices.ContainsFunc([]string{"previous_place", "previous_routing_key"}, func(key string) bool {
		column := t.Binding.Field(key).Column
		if column == "" {
			return false
		}
		_, err := recentValue(ctx, sql, t, column)
		return !errors.Is(err, pgx.ErrNoRows)
	})
}

// lastRemovals is how many deleted features are checked. One alone may have had no geometry.
const lastRemovals = 10

// countRemovals counts the last events of the features that were deleted last, and those of them that have a place. gone is the
// condition that the feature of a row does not exist.
func countRemovals(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, gone string) (removals, placed int, err error) {
	column := func(key string) string { return outboxsql.Column(t.Binding.Field(key).Column) }
	hasPlace := "(" + column("previous_place") + "::float8[])[2] IS NOT NULL OR " + column("previous_routing_key") + "::text <> '' OR " +
		column("routing_key") + "::text <> ''"
	isRemoval := column("event_type") + "::text = 'removed' OR " + gone
	order, _ := t.Order() // a guess will do
	newestFirst := strings.Join(order.Keys(), " DESC NULLS LAST, ") + " DESC NULLS LAST"

	err = outboxsql.Reading(ctx, sql, func(tx pgx.Tx) error {
		recent, err := outboxsql.NewestRows(ctx, tx, t)
		if err != nil {
			return err
		}
		lastEvents := "SELECT DISTINCT ON (" + column("feature_id") + ") t.*" + t.From() + " WHERE " + outboxsql.And(recent, t.Ours()) +
			" ORDER BY " + column("feature_id") + ", " + newestFirst + ", " + column("feature_version") + " DESC"
		query := "SELECT count(*), count(*) FILTER (WHERE placed) FROM (SELECT " + hasPlace + " AS placed FROM (" + lastEvents + ") AS t WHERE " +
			isRemoval + " ORDER BY " + newestFirst + " LIMIT $1) AS removal"
		return tx.QueryRow(ctx, query, lastRemovals).Scan(&removals, &placed)
	})
	return removals, placed, err
}

// isGone returns the condition that the feature of an outbox row does not exist. If the tables cannot be joined, the event's type decides.
// features may be nil.
func isGone(o *source.Outbox, outbox, features *tableFacts) string {
	binding := outbox.outbox.Binding
	byType := outboxsql.Column(binding.Field("event_type").Column) + "::text ~* '(delete|remove|destroy)(d|ed)?$'"
	if !features.readable() || len(o.Features.ID) != 1 {
		return byType
	}

	own := event.Column{Name: binding.Field("feature_id").Column}
	own.TypeOID = outbox.outbox.TypeOf(own.Name)
	isKey := func(c event.Column) bool {
		bothIntegers := outboxsql.IsInteger(c) && outboxsql.IsInteger(own)
		sameKind := c.TypeOID == own.TypeOID || bothIntegers
		return c.Name == o.Features.ID[0] && sameKind
	}
	if !slices.ContainsFunc(features.columns, isKey) {
		return byType
	}
	// OFFSET makes it look up each feature, and not read the whole table.
	return "NOT EXISTS (SELECT FROM " + pgquote.Table(o.Features.Table) + " AS f WHERE f." + pgquote.Ident(o.Features.ID[0]) + " = " +
		outboxsql.Column(own.Name) + " OFFSET 0)"
}
