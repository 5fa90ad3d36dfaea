package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
)

const nameLookups = "PostGIS alone"

// These are SQL expressions for the vertices of feature i, without the one that closes its ring.
const (
	equalVertices = "64"
	// tailVertices draws from a Pareto distribution, with the seed 1. It has the median, the 99th percentile and the maximum of the polygons of
	// Natural Earth's countries: about 21, 2,118 and 22,849.
	tailVertices = "least(21 * (2 * ((hashint8extended(i, 1) & 1048575) + 1) / 1048576::float8) ^ -1.18, 22849)::int"
)

// spatialOutbox has the keys of a spatial outbox.
const spatialOutbox = `kind: feature, feature: {table: public.features}, subject: "outbox.{collection}.{event_type}.{h3}"`

// spatialTables creates an outbox whose rows refer to polygons, and fills both. Every feature has one event, in a
// transaction of its own. The order of the events has nothing to do with the order of the features.
const spatialTables = `
CREATE EXTENSION IF NOT EXISTS postgis;
CREATE TABLE features (id bigint PRIMARY KEY, version integer NOT NULL DEFAULT 1, geom geometry(Geometry, 4326));
CREATE TABLE outbox (
	id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigint NOT NULL GENERATED ALWAYS AS IDENTITY (CACHE 1) UNIQUE,
	feature_id bigint NOT NULL, feature_version bigint NOT NULL, event_type text NOT NULL,
	routing_key text, previous_place float8[], schema_version integer NOT NULL DEFAULT 2,
	created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
CREATE PUBLICATION drain FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true);
CREATE PUBLICATION drain_features FOR TABLE features WITH (publish_via_partition_root = true);
INSERT INTO features (id, geom)
SELECT i, ST_Buffer(ST_SetSRID(ST_MakePoint(6 + i %% 9000 / 1000.0, 47 + i / 9000 / 10.0), 4326), 0.0005 * n / 64, n / 4)
FROM generate_series(1, %d) AS i, LATERAL (SELECT %s) AS vertices (n);
ANALYZE features`

// spatialEvents writes the events. Its argument says whether each transaction also moves the feature.
const spatialEvents = `
DO $$
DECLARE feature bigint;
BEGIN
	FOR feature IN SELECT id FROM features ORDER BY hashint8(id) LOOP
		IF %t THEN
			UPDATE features SET version = 2, geom = ST_Translate(geom, 0.0001, 0) WHERE id = feature;
		END IF;
		INSERT INTO outbox (feature_id, feature_version, event_type) SELECT id, version, 'updated' FROM features WHERE id = feature;
		COMMIT;
	END LOOP;
END $$`

// fillSpatial writes the backlog of a spatial outbox.
func (e *environment) fillSpatial(ctx context.Context, s shape) (*backlog, error) {
	for _, sql := range []string{
		fmt.Sprintf(spatialTables, s.rows, s.vertices),
		"SELECT pg_create_logical_replication_slot('" + backlogSlot + "', 'pgoutput')",
		fmt.Sprintf(spatialEvents, s.inWAL),
		"CHECKPOINT",
	} {
		if _, err := e.sql.Exec(ctx, sql); err != nil {
			return nil, fmt.Errorf("fill spatial outbox: %w", err)
		}
	}
	return &backlog{env: e, shape: s}, nil
}

// noteLookups keeps the statement with which the bridge has looked geometries up.
func (b *backlog) noteLookups(ctx context.Context, r rival) error {
	if !b.spatial || r.name != nameBridge {
		return nil
	}
	err := b.env.sql.QueryRow(ctx, "SELECT query FROM pg_stat_activity WHERE application_name = 'tidegate lookup'").Scan(&b.lookups)
	if err != nil {
		return fmt.Errorf("read the look-up statement: %w", err)
	}
	return nil
}

// lookUp sends the bridge's look-ups to PostGIS, one batch after the other, and discards the answers.
func (p *pass) lookUp(ctx context.Context) (f figures, err error) {
	var ids []string
	if err := p.sql.QueryRow(ctx, "SELECT array_agg(feature_id::text ORDER BY seq) FROM outbox").Scan(&ids); err != nil {
		return f, err
	}
	conn, err := p.postgres.Connect(ctx, "postgres")
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
	if _, err := conn.Exec(ctx, "SET jit = off"); err != nil {
		return f, err
	}
	cpu, began := ownCPU(), time.Now()
	for len(ids) > 0 {
		n := min(len(ids), lookup.MostRows)
		answer, err := conn.Query(ctx, p.lookups, ids[:n], math.MaxInt32)
		if err != nil {
			return f, err
		}
		answer.Close()
		if err := answer.Err(); err != nil {
			return f, err
		}
		if got := answer.CommandTag().RowsAffected(); got != int64(n) {
			return f, fmt.Errorf("look up: %d answers for %d rows", got, n)
		}
		ids = ids[n:]
	}
	f = timed(p.rows, time.Since(began))
	f.CPU = ownCPU() - cpu
	return f, nil
}
