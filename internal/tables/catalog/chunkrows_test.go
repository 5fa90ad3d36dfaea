package catalog_test

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// countedConn counts the bytes that it receives.
type countedConn struct {
	net.Conn
	received int
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received += n
	return n, err
}

// readCounted reads a chunk of public.c, and returns how many bytes PostgreSQL has sent for it.
func readCounted(t *testing.T, url string, q catalog.ChunkQuery) (*catalog.Chunk, int) {
	t.Helper()
	cfg, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	counted, dial := &countedConn{}, cfg.DialFunc
	cfg.DialFunc = func(ctx context.Context, network, address string) (_ net.Conn, err error) {
		counted.Conn, err = dial(ctx, network, address)
		return counted, err
	}
	conn, err := pgx.ConnectConfig(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if q.Shape, err = catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", nil); err != nil {
		t.Fatal(err)
	}
	before := counted.received
	c, err := catalog.ReadChunk(t.Context(), conn, q)
	if err != nil {
		t.Fatal(err)
	}
	return c, counted.received - before
}

func TestRowAboveMaxRowStaysInPostgreSQL(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, "CREATE EXTENSION IF NOT EXISTS postgis")
	for _, value := range []string{ // each is stored in fewer bytes than MaxRow
		"repeat('x', 200000)", "repeat('x', 60000)::bytea", "to_jsonb(repeat(chr(1), 30000))", "'[1e100000, 1e100000]'::jsonb", "array_fill('a b'::text, '{30000}')",
	} {
		testkit.Exec(t, url, `DROP TABLE IF EXISTS c; CREATE TABLE c AS SELECT 1 AS k, `+value+` AS v, 'POINT(1 2)'::geometry AS g;
			ALTER TABLE c ADD PRIMARY KEY (k), REPLICA IDENTITY FULL; INSERT INTO c VALUES (0), (2)`)
		c, received := readCounted(t, url, catalog.ChunkQuery{Rows: 9, Bytes: 1 << 20, MaxRow: 100_000})
		if len(c.Rows) != 3 || len(c.TooLarge) != 1 || c.TooLarge[1] == nil || received > 10_000 {
			t.Fatalf("%s: %d rows, too large %v, %d bytes received", value, len(c.Rows), c.TooLarge, received)
		}
		if row := c.Rows[1]; string(row[0].Data) != "1" || row[1].Kind != decoder.ValueUnchanged || row[2].Data == nil {
			t.Errorf("%s: got %v, want the key and the place", value, row)
		}
	}
}

func TestChunkReceivesFewRowsThatItHasNoRoomFor(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	for _, value := range []string{"repeat('x', 60000)", "to_jsonb(repeat('x', 59998))"} {
		testkit.Exec(t, url, "DROP TABLE IF EXISTS c; CREATE TABLE c AS SELECT generate_series(1, 100) AS k, "+value+" AS v; ALTER TABLE c ADD PRIMARY KEY (k)")
		c, received := readCounted(t, url, catalog.ChunkQuery{Rows: 512, Bytes: 100_000, MaxRow: 60_000})
		if len(c.Rows) != 2 || len(c.Rows[1][1].Data) != 60_000 || !c.More || fmt.Sprint(c.Last) != "[2]" || received > 150_000 {
			t.Errorf("%s: %d rows up to %v, %d bytes received", value, len(c.Rows), c.Last, received)
		}
	}
}

// A cast to text would write some of these differently.
func TestChunkHasValuesAsTheSlotSendsThem(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, "CREATE TYPE pair AS (a int, b text); CREATE DOMAIN flag AS bool")
	for value, want := range map[string]string{
		"'a'::char(3)": "a  ", "'10.0.0.1'::inet": "10.0.0.1", "true::flag": "t", "(NULL, NULL)::pair": "(,)", "''::name": "", "NULL::jsonb": "NULL",
		"array_fill(1::int8, '{400}')": "{" + strings.Repeat("1,", 399) + "1}", "repeat('x', 900)": strings.Repeat("x", 900),
	} {
		testkit.Exec(t, url, "DROP TABLE IF EXISTS c; CREATE TABLE c AS SELECT 1 AS k, "+value+" AS v; ALTER TABLE c ADD PRIMARY KEY (k), ALTER v SET STORAGE PLAIN")
		for _, bytes := range []int{0, 1 << 20} {
			c, _ := readCounted(t, url, catalog.ChunkQuery{Rows: 1, Bytes: bytes, MaxRow: 1000})
			if v := c.Rows[0][1]; v.Kind == decoder.ValueNull != (want == "NULL") || v.Kind != decoder.ValueNull && string(v.Data) != want {
				t.Errorf("%s: got %q, want %q", value, v.Data, want)
			}
		}
	}
}

// A key is sent also if the values of its row are not. An index takes very long keys, if they can be compressed.
func TestLongKeysFillAChunk(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE c (k text PRIMARY KEY, v text, g geometry); ALTER TABLE c REPLICA IDENTITY FULL;
		INSERT INTO c SELECT i || repeat(' ', 100000), repeat('v', 20000), 'SRID=4326;POINT(1 2)' FROM generate_series(101, 400) i`)
	for _, box := range [][]float64{nil, {5, 5, 6, 6}} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c, _ := readCounted(t, url, catalog.ChunkQuery{Rows: 512, Bytes: 250_000, Box: box})
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; c.Scanned != 3 || !c.More || c.Last[0][:3] != "103" || taken > 20<<20 {
			t.Errorf("box %v: %d rows up to %.3s have taken %d bytes, want 3 rows and far less than all keys", box, c.Scanned, c.Last[0], taken)
		}
	}
}
