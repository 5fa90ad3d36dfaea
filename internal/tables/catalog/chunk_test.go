package catalog_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// chunkedKeys reads public.c chunk by chunk.
func chunkedKeys(t *testing.T, conn *pgx.Conn, q catalog.ChunkQuery) (ids string, keys [][]string) {
	t.Helper()
	var err error
	if q.Shape, err = catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", nil); err != nil {
		t.Fatal(err)
	}
	for more := true; more; {
		c, err := catalog.ReadChunk(t.Context(), conn, q)
		if err != nil || c.Rewritten || q.Bytes == 0 && len(c.Rows) > 1 || len(keys) > 20 {
			t.Fatalf("%+v, %v", c, err)
		}
		for _, row := range c.Rows {
			ids, keys = ids+" "+string(q.Shape.AppendKey(nil, row)), append(keys, q.Shape.KeyValues(row))
		}
		if q.After, more = c.Last, c.More; q.Upto == nil {
			q.Upto = c.Greatest
		}
	}
	return strings.TrimPrefix(ids, " "), keys
}

func TestChunksHaveEveryRowOnce(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	conn := testkit.Connect(t, url)
	testkit.Exec(t, url, "CREATE SCHEMA x; CREATE EXTENSION citext SCHEMA x; CREATE TYPE mood AS ENUM ('z', 'a'); CREATE TYPE pair AS (a int, b text)")
	testkit.Exec(t, url, "CREATE DOMAIN positive AS int")
	keyed := func(typ string) string { return "(k " + typ + " PRIMARY KEY, v text)" }
	for _, c := range []struct{ table, rows, want string }{
		{keyed("int"), "(10), (9), (-1)", "-1 9 10"},
		{keyed(`text COLLATE "C"`), `(''), ('o''x'), ('a\'), ('$1')`, ` $1 a\ o'x`},
		{keyed(`text COLLATE "und-x-icu"`), "('a'), ('B'), ('c')", "a B c"},
		{keyed("x.citext"), "('a'), ('B'), ('c'), ('D')", "a B c D"},
		{keyed("char(3)"), "('ab'), ('ac')", "ab  ac "},
		{keyed("float4"), "('0.1'), ('0.3'), ('NaN')", "0.1 0.3 NaN"},
		{keyed("bytea"), `('\x00'), ('\xff')`, `\x00 \xff`},
		{keyed("timestamptz"), "('2020-01-01 01:00+01'), ('infinity')", "2020-01-01 00:00:00+00 infinity"},
		{keyed("bit(2)"), "('10'), ('11')", "10 11"},
		{keyed("positive"), "(-2), (-1); ALTER DOMAIN positive ADD CHECK (VALUE > 0) NOT VALID", "-2 -1"},
		{keyed("mood"), "('a'), ('z')", "z a"},
		{keyed("pair"), "('(1,b)'), ('(1,a)')", "(1,a) (1,b)"},
		{keyed("int[]"), "('{1,2}'), ('{1}')", "{1} {1,2}"},
		{`(yes text, "A b" int, v text, PRIMARY KEY ("A b", yes)) PARTITION BY LIST (yes);
			CREATE TABLE c1 PARTITION OF c FOR VALUES IN ('a'); CREATE TABLE c2 PARTITION OF c DEFAULT`, "('a', 2), ('b', 1), ('a', 1)", "{1,a} {1,b} {2,a}"},
	} {
		testkit.Exec(t, url, "DROP TABLE IF EXISTS c; CREATE TABLE c "+c.table+"; INSERT INTO c VALUES "+c.rows)
		byRows, keys := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 1, Bytes: 1 << 20})
		byBytes, _ := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 9, Keys: keys})
		if byRows != c.want || byBytes != c.want {
			t.Errorf("%s: got %q and %q, want %q", c.table, byRows, byBytes, c.want)
		}
	}
}

func TestChunksOfABoxInAnySRID(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	conn := testkit.Connect(t, url)
	testkit.Exec(t, url, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE c (k int PRIMARY KEY, g geometry, v text); ALTER TABLE c REPLICA IDENTITY FULL;
		INSERT INTO c VALUES (1, ST_Transform('SRID=4326;POINT(13.4 52.5)'::geometry, 25833)), (2, 'POINT(13.4 52.5)'), (3, NULL), (4, 'POINT EMPTY'),
			(5, 'SRID=4326;POINT(179 -17)'), (6, 'SRID=4326;POINT(-179 -17)'), (7, 'SRID=4326;POINT(0 -17)'), (8, 'SRID=99999;POINT(1 1)')`)
	for want, box := range map[string][]float64{"1 2 8": {13, 52, 14, 53}, "5 6 8": {177, -19, -178, -16}, "1 2 5 6 7 8": {-180, -90, 180, 90}} {
		if got, _ := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 1, Box: box, AssumeSRID: 4326}); got != want {
			t.Errorf("%v: got %q, want %q", box, got, want)
		}
	}

	// A line that crosses the box, and is too large, follows rows outside of it.
	execOn(t, conn, "UPDATE c SET g = 'SRID=4326;LINESTRING(20 20, 30 30)', v = repeat('x', 2000) WHERE k = 8")
	c, _ := readCounted(t, url, catalog.ChunkQuery{Rows: 9, Bytes: 1 << 20, MaxRow: 1000, Box: []float64{24, 24, 25, 25}})
	if len(c.Rows) != 1 || c.TooLarge[0] == nil {
		t.Errorf("got %+v", c)
	}
}

func TestASparseFilterUsesItsIndex(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE EXTENSION citext; CREATE TYPE stage AS ENUM ('0', '1'); CREATE DOMAIN staged AS stage;
		CREATE TABLE c (k int PRIMARY KEY, v text, e stage, d staged, t text, i citext, n int); ALTER TABLE c REPLICA IDENTITY FULL;
		INSERT INTO c SELECT k, '', x::stage, x::stage, x, x, x::int FROM generate_series(1, 20000) k, concat((k % 4000 = 7)::int) x;
		CREATE INDEX ON c (e); CREATE INDEX ON c (d); CREATE INDEX ON c (t); CREATE INDEX ON c (i); CREATE INDEX ON c (n); ANALYZE c`)
	blocks := 0
	config, err := pgx.ParseConfig(url + "&session_preload_libraries=auto_explain&auto_explain.log_min_duration=0&auto_explain.log_level=notice" +
		"&auto_explain.log_analyze=on&auto_explain.log_buffers=on")
	if err != nil {
		t.Fatal(err)
	}
	config.OnNotice = func(_ *pgconn.PgConn, plan *pgconn.Notice) {
		if hit := regexp.MustCompile(`(?s) on c t.*?shared hit=(\d+)`).FindStringSubmatch(plan.Message); hit != nil {
			n, _ := strconv.Atoi(hit[1])
			blocks += n
		}
	}
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	for _, column := range []string{"e", "d", "t", "i", "n"} {
		shape, err := catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", map[string][]string{column: {"1", "2"}})
		if err != nil {
			t.Fatal(err)
		}
		blocks = 0
		c, err := catalog.ReadChunk(t.Context(), conn, catalog.ChunkQuery{Shape: shape, Rows: 16, Bytes: 1 << 20})
		if err != nil || len(c.Rows) != 5 || blocks == 0 || blocks > 40 {
			t.Errorf("column %s: %d blocks for %+v: %v", column, blocks, c, err)
		}
	}
}

func TestChunkThatHasWaitedForAMigrationIsNotTakenForEmpty(t *testing.T) {
	for _, migration := range []string{
		"ALTER TABLE c ALTER other TYPE bigint",
		"TRUNCATE part; INSERT INTO c VALUES (1)",
		"CREATE TABLE d AS TABLE c; ALTER TABLE c RENAME TO old; ALTER TABLE d RENAME TO c",
	} {
		url := testkit.SharedPostgres(t).PlainDatabase(t)
		testkit.Exec(t, url, `CREATE TABLE c (k int PRIMARY KEY, v text, other int) PARTITION BY LIST (k);
			CREATE TABLE part PARTITION OF c DEFAULT; INSERT INTO c VALUES (1)`)
		conn := testkit.Connect(t, url)
		shape, err := catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		// ReadChunk continues this transaction, so its snapshot is older than the migration.
		if _, err := conn.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1"); err != nil {
			t.Fatal(err)
		}
		testkit.Exec(t, url, migration)
		c, err := catalog.ReadChunk(t.Context(), conn, catalog.ChunkQuery{Shape: shape, Rows: 10, Bytes: 1000})
		noticed := err == nil && c.Rewritten || err != nil && strings.Contains(err.Error(), "it was replaced")
		if !noticed {
			t.Errorf("%s: %+v, %v", migration, c, err)
		}
	}
}
