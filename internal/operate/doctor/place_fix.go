package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const placeGuide = "docs/maps.md#where-a-feature-was-before"

// canTakePlaceFromWAL reports whether REPLICA IDENTITY FULL is all that outbox i needs to say where a feature was.
// Capture triggers also write events for a TRUNCATE, whose rows are not in the WAL.
func canTakePlaceFromWAL(cfg *config.Config, i int, captured bool) bool {
	return cfg.Outboxes[i].Geometry == "wal" && !captured
}

// fixPlace returns the steps after which the events of outbox i say where a feature was.
func (f *Facts) fixPlace(ctx context.Context, i int, o *source.Outbox, captured bool) (fix []Step) {
	if canTakePlaceFromWAL(f.config, i, captured) {
		return []Step{step(Do, "run this for the table and for each partition. Every update then writes the old row to the WAL too (%s). %s", placeGuide, sqlcaution.FullBlocksUpdates).
			withSQL(fullIdentitySQL(o.Features.Table))}
	}

	t := f.tables[o.Table.Name]
	alter := "ALTER TABLE " + t.outbox.Quoted()
	addPlace := alter + " ADD previous_place float8[]"
	hasPlace := t.outbox.Binding.Field("previous_place").Column != ""
	if !hasPlace {
		fix = append(fix, step(SQL, "%s", addPlace))
	}
	if captured {
		return append(fix, step(Do, "repeat tidegate migrate capture, so that its triggers fill the column"))
	}

	fill := step(Do, "let the application lock a feature before it moves or deletes it, and write this to the event's previous_place").
		withSQL(placeSQL(f.config.Outboxes[i].Feature, o.Features.Point == geometry.Centroid))

	// The bridge may compute a cell from another point than the application, so only the application knows the previous one.
	if !hasPlace && !t.has("previous_routing_key") && writesCells(ctx, f.sql, t) {
		fix = []Step{
			step(Do, "add this column, and let the application write to it the routing_key that the feature had before the event (%s)", placeGuide),
			step(SQL, "%s ADD previous_routing_key text", alter),
			aside("to renew the old map tiles too, also add this column").withSQL(addPlace + ";"),
		}
		fill.aside = true
	}
	fix = append(fix, fill)

	if !f.polls() {
		fix = append(fix, orPlaceFromWAL(i, o.Features.Table))
	}
	return fix
}

// writesCells reports whether the application writes H3 cells to an outbox's routing_key. If no row shows a key, a column that is NOT NULL
// counts.
func writesCells(ctx context.Context, sql *pgx.Conn, t *tableFacts) bool {
	name := t.outbox.Binding.Field("routing_key").Column
	if !t.has(name) {
		return false
	}
	if t.readable() {
		if key, err := recentValue(ctx, sql, t.outbox, name); err == nil {
			_, isCell := geometry.ParseCell([]byte(key))
			return isCell
		}
	}
	return !t.outbox.GrowthOf(name).Nullable
}

// recentValue returns a value of a column in one of the newest rows, or pgx.ErrNoRows if all are empty.
func recentValue(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, column string) (value string, err error) {
	text := outboxsql.Column(column) + "::text"
	err = outboxsql.Reading(ctx, sql, func(tx pgx.Tx) error {
		recent, err := outboxsql.NewestRows(ctx, tx, t)
		if err != nil {
			return err
		}
		return tx.QueryRow(ctx, "SELECT "+text+t.From()+" WHERE "+outboxsql.And(recent, t.Ours(), text+" <> ''")+" LIMIT 1").Scan(&value)
	})
	return value, err
}

// placeSQL returns an expression for previous_place that needs only PostGIS. Its parameters are the feature's key.
func placeSQL(f config.Feature, byCentroid bool) string {
	// ST_CollectionExtract leaves out empty members, with which ST_PointOnSurface can crash the server.
	const place = "(SELECT ARRAY[4326, ST_X(p), ST_Y(p), ST_XMin(g), ST_YMin(g), ST_XMax(g), ST_YMax(g)] FROM (SELECT ST_Force2D(%s::geometry) AS s FROM %s WHERE %s) AS f, " +
		"ST_Transform(ST_SetSRID(s, coalesce(nullif(ST_SRID(s), 0), %d)), 4326) AS g, %s(ST_CollectionExtract(g, ST_Dimension(g) + 1)) AS p)"

	point := "ST_PointOnSurface"
	if byCentroid {
		point = "ST_Centroid"
	}
	var key []string
	for i, name := range f.ID {
		key = append(key, fmt.Sprintf("%s = $%d", pgquote.Ident(name), i+1))
	}
	return fmt.Sprintf(place, pgquote.Ident(f.Geometry), pgquote.Table(f.Table), strings.Join(key, " AND "), cmp.Or(f.AssumeSRID, 4326), point)
}

// orPlaceFromWAL returns how a slot learns the previous place without any change of the application, and what that costs.
func orPlaceFromWAL(outbox int, features string) Step {
	return aside("or take the place from the WAL, which needs no code. Every update then writes the old row to the WAL too, and an event that a repair or "+
		"a replay publishes has no previous place. Set outboxes[%d].geometry: wal, run the output of tidegate init --sql, and restart the bridge. "+
		"Before that, run this for the table and for each partition", outbox).withSQL(fullIdentitySQL(features))
}

func fullIdentitySQL(table string) string {
	return "ALTER TABLE " + pgquote.Table(table) + " REPLICA IDENTITY FULL;"
}
