package catalog_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func execOn(t *testing.T, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// partitioned creates public.c with a row in its partition "one", and returns two connections.
func partitioned(t *testing.T) (shape *changes.Shape, conn, other *pgx.Conn) {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn = testkit.Connect(t, url)
	execOn(t, conn, `CREATE TABLE c (k int PRIMARY KEY, v int) PARTITION BY LIST (k); CREATE TABLE one PARTITION OF c FOR VALUES IN (1); INSERT INTO c VALUES (1)`)
	shape, err := catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return shape, conn, testkit.Connect(t, url)
}

func TestOnlyMigrationsThatMoveRowsCauseACopy(t *testing.T) {
	shape, conn, _ := partitioned(t)
	var state changes.State
	for _, tc := range []struct {
		sql    string
		copied bool
	}{
		{"CREATE TABLE two PARTITION OF c FOR VALUES IN (2); INSERT INTO c VALUES (2)", false},
		{"TRUNCATE two; INSERT INTO c VALUES (2)", true},
		{"ALTER TABLE c DETACH PARTITION one; ALTER TABLE c ATTACH PARTITION one FOR VALUES IN (1)", true},
		{"CREATE TABLE three (LIKE c); ALTER TABLE c ATTACH PARTITION three FOR VALUES IN (3)", false},
		{"DROP TABLE three", false},
		{"CREATE TABLE three (LIKE c); INSERT INTO three VALUES (3); ALTER TABLE c ATTACH PARTITION three FOR VALUES IN (3)", true},
		{"DROP TABLE three", true},
		{`CREATE TABLE more (LIKE c) PARTITION BY LIST (k); CREATE TABLE leaf PARTITION OF more DEFAULT; INSERT INTO more VALUES (4);
			ALTER TABLE c ATTACH PARTITION more FOR VALUES IN (4)`, true},
		{"ALTER TABLE c DETACH PARTITION more; ALTER TABLE c ATTACH PARTITION more FOR VALUES IN (4)", true},
	} {
		execOn(t, conn, tc.sql)
		parts, checked, err := catalog.ReadParts(t.Context(), conn, shape, state)
		if err != nil {
			t.Fatal(err)
		}

		state.Wanted = ""
		state.Follow(changes.Seen{Signature: changes.Signature{Shape: "listed"}, Parts: parts, Checked: checked})
		if (state.Wanted != "") != tc.copied {
			t.Errorf("%s: the reason for a copy is %q", tc.sql, state.Wanted)
		}
	}
}

func TestACopyWaitsForTheEarlierWritersOfAPartition(t *testing.T) {
	shape, conn, writer := partitioned(t)
	count := func(among []string, want int) []string {
		t.Helper()
		open, _, err := catalog.Writers(t.Context(), conn, shape.OID, among)
		if err != nil || len(open) != want {
			t.Fatalf("got %v among %v, want %d: %v", open, among, want, err)
		}
		return open
	}

	execOn(t, writer, "BEGIN; SELECT FROM c")
	count(nil, 0)
	execOn(t, writer, "UPDATE one SET v = 1")
	earlier := count(nil, 1)
	count(earlier, 1)
	execOn(t, writer, "COMMIT; BEGIN; TRUNCATE one")
	count(earlier, 0)
	count(nil, 1)
}

func TestAChunkTellsWhichTransactionsItSees(t *testing.T) {
	shape, conn, writer := partitioned(t)
	xidOf := func(conn *pgx.Conn) (xid uint32) {
		if err := conn.QueryRow(t.Context(), "SELECT txid_current()").Scan(&xid); err != nil {
			t.Fatal(err)
		}
		return xid
	}

	execOn(t, writer, "BEGIN")
	open := xidOf(writer)
	committed := xidOf(conn)
	c, err := catalog.ReadChunk(t.Context(), conn, catalog.ChunkQuery{Shape: shape, Rows: 9, Bytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	later := xidOf(conn)
	if c.Sees(open) || !c.Sees(committed) || c.Sees(later) {
		t.Errorf("%d is open, %d committed and %d later: got %+v", open, committed, later, c)
	}
}
