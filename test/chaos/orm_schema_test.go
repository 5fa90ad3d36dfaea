package chaos_test

import (
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	// The layer has the features 1 to 5, each at the longitude of its id. The application also writes events about a feature that it never has.
	absentFeature = 6

	createView = "CREATE VIEW layer AS SELECT id, version, geom, name, height FROM buildings"
)

// ormMarks describes the column mark of the outbox events.
var ormMarks = map[string]struct{ definition, done, key string }{
	"time":    {"timestamp(3)", "now() - interval '30 days'", "published: mark"},
	"boolean": {"boolean NOT NULL DEFAULT false", "true", "published: mark"},
	"enum":    {"status NOT NULL DEFAULT 'pending'", "'processed'", "published: {column: mark, pending: pending, done: processed}"},
	"none":    {},
}

// Each event has a number, by which the test knows its message whatever a migration does to message ids. It is in the payload, or is the
// version of the feature. The ledger has the events that are to be published.
const ormSchema = `
CREATE EXTENSION postgis;
CREATE TYPE status AS ENUM ('pending', 'processed');
CREATE TYPE event_type AS ENUM ('placed');
CREATE TABLE events (id serial PRIMARY KEY, aggregate_type varchar(50) NOT NULL DEFAULT 'order', aggregate_id varchar(50) NOT NULL,
	event_type varchar(50) NOT NULL DEFAULT 'placed', payload text NOT NULL, note text, created_at timestamp(3) NOT NULL DEFAULT now());
CREATE TABLE edits (id serial PRIMARY KEY, feature_id integer NOT NULL, feature_version integer NOT NULL,
	event_type varchar(50) NOT NULL DEFAULT 'updated', routing_key text, schema_version integer NOT NULL DEFAULT 2, note text,
	created_at timestamp(3) NOT NULL DEFAULT now(), published_at timestamptz);
CREATE TABLE buildings (id integer PRIMARY KEY, version integer NOT NULL, geom geometry(Point, 4326), name varchar(50), height integer);
INSERT INTO buildings SELECT i, 0, ST_Point(i, 52, 4326), 'building ' || i, 10 FROM generate_series(1, 5) AS i;
CREATE TABLE ledger (n serial, outbox text, aggregate text);

CREATE FUNCTION write(deletes boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	e record;
BEGIN
	FOR e IN INSERT INTO ledger (outbox, aggregate) SELECT o, a FROM unnest('{events,edits,outbox}'::text[]) AS o, generate_series(1, 6) AS a RETURNING * LOOP
		IF e.outbox = 'edits' THEN
			EXECUTE format('UPDATE buildings SET version = %L WHERE id = %L', e.n, e.aggregate);
			EXECUTE format('INSERT INTO edits (feature_id, feature_version) VALUES (%L, %L)', e.aggregate, e.n);
		ELSE
			EXECUTE format('INSERT INTO %I (aggregate_type, aggregate_id, event_type, payload) VALUES (''order'', %L, ''placed'', %L)',
				e.outbox, e.aggregate, json_build_object('n', e.n));
		END IF;
	END LOOP;
	IF deletes THEN
		DELETE FROM events;
	END IF;
END $$;
`

// A former relay has finished these rows. They are not in the ledger.
const finishedRows = `
ALTER TABLE events ADD mark %s;
INSERT INTO events (aggregate_id, payload, created_at, mark)
	SELECT 1, json_build_object('n', -i), now() - interval '30 days', %s FROM generate_series(1, 20) AS i;
`

const ormConfig = `
source: {name: app, kind: %s}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
outboxes:
  - {table: public.events, subject: "events.{aggregate_id}", %s}
  - {table: public.edits, kind: feature, feature: {table: public.%s, properties: [name, height]}}
  - {table: public.outbox}
%s
`

func (s *ormApp) schema() string {
	sql := ormSchema
	if mark := ormMarks[s.mark]; s.mark != "none" {
		sql += fmt.Sprintf(finishedRows, mark.definition, mark.done)
	}
	if s.isView {
		sql += createView
	}
	return sql
}

func (s *ormApp) config() string {
	key, source := ormMarks[s.mark].key, "poll: {published: mark, min_delay: 10ms, max_delay: 100ms}"
	switch {
	case s.deletesAtOnce():
		key, source = "rows: deleted", ""
	case s.kind == "wal":
		source = "slot: {snapshot: publish}"
	case s.mark == "none":
		source = "poll: {published: delete, min_delay: 10ms, max_delay: 100ms}"
	}
	return fmt.Sprintf(ormConfig, s.kind, key, s.layer(), source)
}

// deletesAtOnce reports whether the application deletes each row of events in the transaction that inserts it.
func (s *ormApp) deletesAtOnce() bool { return s.kind == "wal" && s.mark == "none" }

func (s *ormApp) layer() string {
	if s.isView {
		return "layer"
	}
	return "buildings"
}

// write commits an event for each aggregate of each outbox.
func (s *ormApp) write() {
	testkit.Exec(s.t, s.URL, "SELECT write($1)", s.deletesAtOnce())
}
