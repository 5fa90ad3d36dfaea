package catalog_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/keytypes"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestKeyOfAnyTypeIsCopied(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	execOn(t, conn, keytypes.SQL)
	for _, typ := range keytypes.All() {
		for key, rest := range map[string][]string{"k": nil, "k, n": {"1"}} {
			t.Run(typ.Name+"/"+key, func(t *testing.T) {
				var want [][]string
				execOn(t, conn, "DROP TABLE IF EXISTS c; CREATE TABLE c (k "+typ.Name+", n int DEFAULT 1, v text, PRIMARY KEY ("+key+"))")
				for _, value := range typ.Values {
					execOn(t, conn, "INSERT INTO c VALUES ("+outboxsql.Literal(value)+")")
					want = append(want, append([]string{value}, rest...))
				}

				_, all := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 1, Bytes: 1 << 20})
				_, some := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 9, Keys: want[1:]})
				if !slices.EqualFunc(all, want, slices.Equal) || !slices.EqualFunc(some, want[1:], slices.Equal) {
					t.Errorf("got %q, and by their keys %q, of %q", all, some, want)
				}
			})
		}
	}
}

// Without the schema, PostgreSQL would compare the key as text, and a copy would skip rows.
func TestKeyWhoseOperatorsTheRoleMayNotUseIsRefused(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	execOn(t, conn, keytypes.SQL+"; CREATE TABLE c (k own_login PRIMARY KEY, v text); GRANT SELECT ON c TO PUBLIC; SET ROLE pg_monitor")
	_, err := catalog.ReadShape(t.Context(), conn, "public.c", []string{"v"}, nil, "", nil)
	refused, ok := errors.AsType[*slot.RefusedError](err)
	if !ok || !strings.Contains(refused.Seen, "may not use schema far") {
		t.Fatalf("got %v", err)
	}

	testkit.Exec(t, url, refused.Fix+"INSERT INTO c VALUES ('a'), ('B'), ('c')")
	if got, _ := chunkedKeys(t, conn, catalog.ChunkQuery{Rows: 1, Bytes: 1 << 20}); got != "a B c" {
		t.Errorf("after the fix, the copy has %q", got)
	}
}
