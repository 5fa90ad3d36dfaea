package catalog_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The version makes a running bridge read the signature at once. The signature alone decides after a restart.
func TestAlteredTypeShowsInVersionAndSignature(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn, owner := testkit.Connect(t, url), testkit.Connect(t, url)
	execOn(t, owner, `CREATE TYPE mood AS ENUM ('a'); CREATE TYPE pair AS (m mood, n int); CREATE TABLE berth (m mood, n int);
		CREATE DOMAIN once AS pair; CREATE DOMAIN twice AS once; CREATE TYPE nest AS (p twice[]); CREATE TYPE span AS RANGE (subtype = pair);
		CREATE TYPE berths AS (l berth[]); CREATE TYPE unused AS (n int); CREATE PUBLICATION pub`)
	read := func() (string, changes.Signature) {
		v, err := catalog.ReadVersions(t.Context(), conn, []string{"public.t"})
		if err != nil {
			t.Fatal(err)
		}
		shape, err := catalog.ReadShape(t.Context(), conn, "public.t", []string{"v"}, nil, "", nil)
		if err != nil {
			t.Fatal(err)
		}
		m, err := catalog.ReadMembership(t.Context(), conn, shape, "pub")
		if err != nil {
			t.Fatal(err)
		}
		return v.Tables[0], m.Signature
	}

	columns := []string{"pair", "pair[]", "twice", "nest", "span", "berth", "berths"}
	if testkit.Value[bool](t, url, "SELECT to_regtype('span_multirange') IS NOT NULL") {
		columns = append(columns, "span_multirange[]")
	}
	for n, column := range columns {
		execOn(t, owner, "DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, v "+column+"); ALTER PUBLICATION pub ADD TABLE t")
		alter, part := "ALTER TYPE pair ", " ATTRIBUTE "
		if column == "berth" || column == "berths" {
			alter, part = "ALTER TABLE berth ", " COLUMN "
		}
		isRange := column == "span" || column == "span_multirange[]"

		for _, c := range []struct {
			sql            string
			version, drift bool
		}{
			{alter + "ADD" + part + "x int", true, true},
			{alter + "RENAME" + part + "x TO y", true, !isRange}, // the text of a range has no names
			{alter + "DROP" + part + "y, ADD" + part + "y bigint", true, true},
			{alter + "DROP" + part + "y", true, true},
			{alter + "ADD" + part + "x int; " + alter + "DROP" + part + "x", true, true},
			{fmt.Sprintf("ALTER TYPE mood ADD VALUE 'new%d'", n), true, isRange},
			{fmt.Sprintf("ALTER TYPE mood RENAME VALUE 'new%d' TO 'old%[1]d'", n), true, true},
			{fmt.Sprintf("ALTER TYPE unused ADD ATTRIBUTE a%d int; INSERT INTO berth VALUES ('a', 1); ANALYZE berth", n), false, false},
			{"GRANT SELECT (n) ON berth TO PUBLIC; REVOKE SELECT (n) ON berth FROM PUBLIC", part == " COLUMN ", false},
		} {
			oldVersion, old := read()
			execOn(t, owner, c.sql)
			version, now := read()
			if why := old.Drift(now); (version != oldVersion) != c.version || (why != "") != c.drift {
				t.Errorf("%s: %s: new version: %t, drift: %q", column, c.sql, version != oldVersion, why)
			}
		}
	}
}
