package catalog_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestSignatureShowsTheChangesThatAreNotStreamed(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TYPE state AS ENUM ('a', 'b'); CREATE TYPE deep AS ENUM ('a'); CREATE TYPE hidden AS ENUM ('a');
		CREATE DOMAIN deeps AS deep[]; CREATE TYPE pair AS (n int, d deeps);
		CREATE TABLE t (id int PRIMARY KEY, s state, p pair, h hidden) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT;
		CREATE PUBLICATION pub FOR TABLE t WITH (publish_via_partition_root = true)`)
	conn := testkit.Connect(t, url)
	read := func() changes.Signature {
		shape, err := catalog.ReadShape(t.Context(), conn, "public.t", []string{"s", "p"}, nil, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		m, err := catalog.ReadMembership(t.Context(), conn, shape, "pub")
		if err != nil {
			t.Fatal(err)
		}
		return m.Signature
	}
	for _, c := range []struct {
		sql   string
		drift bool
	}{
		{"ALTER TYPE state RENAME VALUE 'a' TO 'c'", true},
		{"ALTER TYPE state ADD VALUE 'first' BEFORE 'c'; ALTER TYPE deep ADD VALUE 'b'", false},
		{"ALTER TYPE state RENAME VALUE 'first' TO 'd'; ALTER TYPE state ADD VALUE 'e'", true},
		{"ALTER TYPE deep RENAME VALUE 'a' TO 'c'", true},
		{"ALTER TYPE hidden RENAME VALUE 'a' TO 'c'", false},
		{"VACUUM (FULL, FREEZE) pg_enum, pg_inherits", false},
		{"ALTER TABLE t DROP s, ADD s state", true},
	} {
		before := read()
		testkit.Exec(t, url, c.sql)
		if why := before.Drift(read()); (why != "") != c.drift {
			t.Errorf("%s: drift %q", c.sql, why)
		}
	}
}

func TestAPublicationThatLeavesAnyChangeOutIsNoticedEvenAfterItsFix(t *testing.T) {
	shape, conn, _ := partitioned(t)
	read := func() catalog.Membership {
		m, err := catalog.ReadMembership(t.Context(), conn, shape, "pub")
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	execOn(t, conn, read().Fix)

	actions := []string{
		"SET (publish = 'update, delete, truncate')", "SET (publish = 'insert, delete, truncate')", "SET (publish = 'insert, update, truncate')",
		"SET (publish = 'insert, update, delete')", "SET (publish_via_partition_root = false)", "DROP TABLE c",
	}
	if outboxsql.Major(conn) >= 15 {
		actions = append(actions, "SET TABLE c WHERE (k > 0)", "SET TABLE c (k)")
	}
	before := read()
	for _, action := range actions {
		execOn(t, conn, "ALTER PUBLICATION pub "+action)
		altered := read()
		execOn(t, conn, altered.Fix)
		fixed := read()
		if altered.Seen == "" || fixed.Seen != "" || before.Signature.Drift(fixed.Signature) == "" {
			t.Fatalf("%s: got %+v, and after the fix %+v", action, altered, fixed)
		}
		before = fixed
	}
}
