package outboxsql_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestReadFailsBeforeItsFirstRowIfRowsAreHiddenFromTheSnapshot(t *testing.T) {
	for name, c := range map[string]struct {
		change string
		rows   int
	}{
		"rewritten":          {"ALTER TABLE t ALTER payload TYPE json", 0},
		"partition reloaded": {"TRUNCATE one; INSERT INTO t VALUES (1)", 0},
		"swapped":            {"CREATE TABLE u AS TABLE t; ALTER TABLE t RENAME TO old; ALTER TABLE u RENAME TO t", 0},
		"recreated":          {"CREATE TABLE u AS TABLE t; DROP TABLE t; ALTER TABLE u RENAME TO t", 0},
		"column added":       {"ALTER TABLE t ADD note text", 2},
		"partition added":    {"CREATE TABLE three PARTITION OF t FOR VALUES IN (3); INSERT INTO t VALUES (3)", 2},
		"partition emptied":  {"TRUNCATE one", 1},
		"partition dropped":  {"DROP TABLE one", 1},
	} {
		t.Run(name, func(t *testing.T) {
			url := testkit.SharedPostgres(t).PlainDatabase(t)
			testkit.Exec(t, url, "CREATE TABLE t (id int, "+columns+`) PARTITION BY LIST (id);
				CREATE TABLE one PARTITION OF t FOR VALUES IN (1); CREATE TABLE two PARTITION OF t FOR VALUES IN (2); INSERT INTO t VALUES (1), (2)`)
			tx, err := outboxsql.BeginRead(t.Context(), testkit.Connect(t, url))
			if err != nil {
				t.Fatal(err)
			}
			outbox := outboxsql.Spec{Table: &event.Table{Name: "public.t", Kind: event.KindEvent}}
			known, err := outboxsql.Open(t.Context(), tx, outbox)
			if err != nil {
				t.Fatal(err)
			}
			testkit.Exec(t, url, c.change)
			rows := 0
			err = outboxsql.Read(t.Context(), tx, outbox, known, func(row outboxsql.Row) error {
				if added := len(row.Values) > len(known.Binding.Columns()); added != (name == "column added") {
					t.Errorf("the row has the columns %v", row.Binding.Columns())
				}
				rows++
				return nil
			})
			refused := err != nil && strings.Contains(err.Error(), "40001")
			if rows != c.rows || refused != (c.rows == 0) {
				t.Errorf("read %d rows, want %d; error: %v", rows, c.rows, err)
			}
		})
	}
}
