package chaos_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const (
	// The application uses the ids of six partitions. Further ones stay empty.
	partitionIDs, usedPartitions, allPartitions = 100, 6, 8

	// No message may contain these values.
	secretText, secretLongitude, foreignRow = "SECRET", "77.7777", "FOREIGN"

	somePlace = "ST_MakePoint(13 + floor(random() * 100) / 100, 52 + floor(random() * 30) / 50)"
)

// edit is the application. It follows every migration, because it reads the columns from the catalog and writes their defaults. Only
// id and origin, which is the name of the table, are always there. It leaves out ids that have no partition.
const migrationsSetup = `
DO $$ BEGIN
	IF EXISTS (SELECT FROM pg_available_extensions WHERE name = 'postgis') THEN CREATE EXTENSION postgis; END IF;
END $$;
CREATE FUNCTION edit(tab text, times int, ids int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
	n int;
	col name;
BEGIN
	PERFORM pg_advisory_xact_lock(1, hashtext(tab));
	EXECUTE format('LOCK %I IN ROW EXCLUSIVE MODE', tab);
	FOR i IN 1..times LOOP
		n := floor(random() * ids);
		SELECT attname INTO col FROM pg_attribute WHERE attrelid = tab::regclass AND attnum > 2 AND NOT attisdropped ORDER BY random() LIMIT 1;
		BEGIN
			EXECUTE format((ARRAY['INSERT INTO %1$I (id) SELECT $1 WHERE NOT EXISTS (SELECT FROM %1$I WHERE id = $1)',
				'DELETE FROM %I WHERE id = $1 AND id %% 3 = 0',
				'UPDATE %1$I SET id = $2 WHERE id = $1 AND NOT EXISTS (SELECT FROM %1$I WHERE id = $2)',
				'UPDATE %I SET %I = DEFAULT WHERE id BETWEEN $1 AND $1 + 2'])[least(4, 1 + floor(random() * 6))], tab, col)
				USING n, floor(random() * ids)::int;
		EXCEPTION WHEN check_violation THEN
		END;
	END LOOP;
END $$;
`

const migrationsConfig = `
source: {name: app}
postgres: {url: %q}
nats: {url: %q}
slot: {snapshot: publish}
streams: [{name: OUTBOX, duplicate_window: 2s}, {name: TABLES, duplicate_window: 2s}]
outboxes: [{table: public.outbox, stream: OUTBOX}]
tables:
`

// relation is a published table as the migrations have left it, and its configuration, which may lag behind.
type relation struct {
	name       string
	columns    []*column             // those that steps may change
	place      string                // the geometry column that is meant to be published, if any
	partitions [allPartitions]string // by their range of ids; "" where there is none
	checked    int                   // how many of its messages were checked

	listed           map[string]string // tables[].columns: the column that each property is read from
	everListed       map[string]bool
	key              []string
	only             map[string][]string // tables[].only, as YAML
	geometry, prefix string              // prefix is the first token of the subject, unless that is the default
	srid, resolution int
}

type column struct {
	name, kind string // kind is text, number, enum, generated or geometry
	secret     bool   // it is never listed, and has values that show it
}

// sqlName returns a name that nothing has had yet.
func (s *migrations) sqlName(prefix string) string {
	s.names++
	return fmt.Sprint(prefix, "_", s.names)
}

// exec runs a migration as one transaction.
func (s *migrations) exec(format string, args ...any) {
	s.t.Helper()
	s.note("  "+format, args...)
	testkit.Exec(s.t, s.URL, fmt.Sprintf(format, args...))
}

// createTables creates a plain table, a layer and a partitioned table. With even seeds, that is a layer too.
func (s *migrations) createTables() {
	for i, name := range []string{"plain", "layer", "parts"} {
		r := &relation{name: name, listed: map[string]string{"origin": "origin"}, everListed: map[string]bool{}, only: map[string][]string{}, srid: 4326, resolution: 6}
		s.relations = append(s.relations, r)
		more, by := "", [3]string{2: "PARTITION BY RANGE (id)"}[i]
		if s.spatial && (i == 1 || i == 2 && s.seed%2 == 0) {
			r.place, more = "place", ", place geometry DEFAULT "+somePlace
		}
		for _, c := range []*column{{"name", "text", false}, {"size", "number", false}, {"kind", "enum", false}, {"hidden", "text", true}} {
			r.columns, more = append(r.columns, c), more+", "+c.name+" "+s.define(c)
			if !c.secret {
				r.listed[c.name] = c.name
			}
		}
		if s.random.IntN(2) == 0 {
			r.only["kind"] = []string{"'b'", "null"}
		}
		s.exec("CREATE TABLE %s (id int PRIMARY KEY, origin text DEFAULT '%[1]s', code text NOT NULL DEFAULT gen_random_uuid()%s) %s", name, more, by)
		if by == "" {
			s.exec("%s", insertRange(name, 0, usedPartitions))
			continue
		}
		for at := range 4 {
			r.partitions[at] = s.sqlName(name)
			s.exec("CREATE TABLE %s PARTITION OF %s %s; %s", r.partitions[at], name, bounds(at), insertRange(name, at, at+1))
		}
	}
}

// define returns the type and the default of a column.
func (s *migrations) define(c *column) string {
	switch {
	case c.kind == "geometry":
		return "geometry(Point, 4326) DEFAULT ST_SetSRID(ST_MakePoint(" + secretLongitude + ", 7), 4326)"
	case c.kind == "generated" && c.secret:
		return "text GENERATED ALWAYS AS ('" + secretText + "' || origin) STORED"
	case c.kind == "generated":
		return "text GENERATED ALWAYS AS (upper(origin)) STORED"
	}
	name, value := s.typeOf(c)
	return name + " DEFAULT " + value
}

// typeOf returns a type for a column that holds text, numbers or an enum, and an expression for its values.
func (s *migrations) typeOf(c *column) (name, value string) {
	switch {
	case c.secret:
		return pick(s.random, "text", "varchar(80)"), "'" + secretText + "' || md5(random()::text)"
	case c.kind == "number":
		return pick(s.random, "int", "bigint", "numeric(8, 2)"), "random() * 1000"
	case c.kind == "enum":
		name = s.sqlName("enum")
		s.exec("CREATE TYPE %s AS ENUM ('a', 'b')", name)
		return name, "(enum_range(NULL::" + name + "))[1 + floor(random() * 4)]"
	}
	return pick(s.random, "text", "varchar(80)"), "md5(random()::text)"
}

func bounds(at int) string {
	return fmt.Sprintf("FOR VALUES FROM (%d) TO (%d)", at*partitionIDs, (at+1)*partitionIDs)
}

// insertRange fills an empty table with most ids of some partitions.
func insertRange(table string, from, to int) string {
	return fmt.Sprintf("INSERT INTO %s (id) SELECT n FROM generate_series(%d, %d) n WHERE n %% 5 > 0;", table, from*partitionIDs, to*partitionIDs-1)
}

// has reports whether the table has a column that may be listed.
func (r *relation) has(name string) bool {
	return name == "origin" || slices.ContainsFunc(r.columns, func(c *column) bool { return c.name == name })
}

func (r *relation) entry() string {
	var columns []string
	for as, from := range r.listed {
		if r.everListed[as] = true; as != from {
			as = "{" + as + ": " + from + "}"
		}
		columns = append(columns, as)
	}
	slices.Sort(columns)
	text := fmt.Sprintf("table: public.%s, stream: TABLES, columns: [%s], key: [%s]", r.name, strings.Join(columns, ", "), strings.Join(r.key, ", "))
	var only []string
	for _, name := range slices.Sorted(maps.Keys(r.only)) {
		only = append(only, name+": ["+strings.Join(r.only[name], ", ")+"]")
	}
	text += ", only: {" + strings.Join(only, ", ") + "}"
	last := "{aggregate_id}"
	if r.place != "" {
		last, text = "{h3}", text+fmt.Sprintf(", assume_srid: %d, h3_resolution: %d", r.srid, r.resolution)
	}
	if r.geometry != "" {
		text += ", geometry: " + r.geometry
	}
	if r.prefix != "" {
		text += fmt.Sprintf(`, subject: "%s.%s.{event_type}.%s"`, r.prefix, r.name, last)
	}
	return "  - {" + text + "}\n"
}

// configure writes the configuration. If that has changed, it restarts a running bridge.
func (s *migrations) configure() {
	text := fmt.Sprintf(migrationsConfig, s.Role.URL, s.NATS.BridgeURL())
	for _, r := range s.relations {
		if text += r.entry(); !strings.Contains(s.Config, r.entry()) {
			s.note("configuration: %s", r.entry())
		}
	}
	if text == s.Config {
		return
	}
	running := s.process != nil
	s.stopBridge()
	s.Config = text
	leastprivilege.Permit(s.t, text, nil, s.NATS)
	if running {
		s.startBridge()
	}
}

// runApplication edits each table until the test ends.
func (s *migrations) runApplication() {
	pool := s.pool()
	for _, r := range s.relations {
		s.every(50*time.Millisecond, func(context.Context) { // it waits for a lock however long that is held
			if !s.paused.TryRLock() {
				return
			}
			defer s.paused.RUnlock()
			_, err := pool.Exec(s.t.Context(), editSQL(r.name, 3))
			// A crash ends the statement with 57…, and a migration may choose it as the victim of a deadlock.
			if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) && !strings.HasPrefix(refused.Code, "57") && refused.Code != "40P01" {
				s.t.Errorf("the application's statement on %s failed: %v: %s", r.name, err, cmp.Or(refused.Detail, refused.Where))
			}
		})
	}
}

// edit runs some of the application's statements now.
func (s *migrations) edit(table string, times int) {
	s.t.Helper()
	testkit.Exec(s.t, s.URL, editSQL(table, times))
}

func editSQL(table string, times int) string {
	return fmt.Sprintf("SELECT edit('%s', %d, %d)", table, times, usedPartitions*partitionIDs)
}
