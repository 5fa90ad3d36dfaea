package outboxsql_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/keytypes"
)

func TestIDAggregateAndOrderOfAnyTypeAreCompared(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, keytypes.SQL)
	conn := testkit.Connect(t, url)
	byKey := spec(func(s *outboxsql.Spec) {
		s.Fields["aggregate_id"] = event.Field{Column: "Id"}
		s.Published = outboxsql.PublishedColumn{Column: "Flag"}
	})
	for _, typ := range keytypes.All() {
		t.Run(typ.Name, func(t *testing.T) {
			v := typ.Values
			rows := outboxsql.List(v, func(id string) string { return "(" + outboxsql.Literal(id) + ")" })
			testkit.Exec(t, url, `DROP TABLE IF EXISTS "Out"; CREATE TABLE "Out" ("Id" `+typ.Name+` PRIMARY KEY, "Body" text DEFAULT '{}', "Flag" bool DEFAULT true);
				INSERT INTO "Out" VALUES `+rows)
			if row, err := outboxsql.One(t.Context(), conn, byKey, []byte(v[1]), ""); err != nil || row.Values == nil || string(row.Values[0].Data) != v[1] {
				t.Errorf("One: %+v, %v", row.Values, err)
			}

			tx, err := conn.Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = tx.Rollback(t.Context()) }()
			table, err := outboxsql.Open(t.Context(), tx, byKey)
			if err != nil {
				t.Fatal(err)
			}
			order, _ := table.Order()
			takeover, err := outboxsql.ReadTakeover(t.Context(), tx, table, outboxsql.Beginning{At: time.Now(), IDs: v[2:]})
			if err != nil {
				t.Fatal(err)
			}
			for condition, want := range map[string][]string{
				table.IDIn(v[:1]):             v[:1],
				table.IDIn(v[1:]):             v[1:],
				table.Aggregate().HasID(v[1]): v[1:2],
				order.Compare(">", v[:1]):     v[1:],
				order.Compare("<=", v[1:2]):   v[:2],
				takeover.Condition(table):     v[:2],
			} {
				var got string
				err := tx.QueryRow(t.Context(), `SELECT string_agg(concat(t."Id"), ' ' ORDER BY t."Id")`+table.From()+" WHERE "+condition).Scan(&got)
				if err != nil || got != strings.Join(want, " ") {
					t.Errorf("%s: got %q, want %q: %v", condition, got, want, err)
				}
			}

			var got []string
			reader, err := outboxsql.NewIDReader(t.Context(), tx, byKey)
			if err == nil {
				err = reader.Read(t.Context(), []string{v[2], v[0]}, func(_ int, row outboxsql.Row) { got = append(got, string(row.Values[0].Data)) })
			}
			if err != nil || strings.Join(got, " ") != v[2]+" "+v[0] {
				t.Errorf("IDReader: %q, %v", got, err)
			}
		})
	}
}

func TestMarkAndFilterMayBeDomainsOverAnEnum(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	s := spec(func(s *outboxsql.Spec) {
		s.Marks = true
		s.Published = outboxsql.PublishedColumn{Column: "State", Pending: []string{"z"}, Done: "a"}
		s.Only = map[string][]string{"Queue": {"m"}}
	})
	testkit.Exec(t, url, keytypes.SQL+`; CREATE TABLE "Out" ("Id" int PRIMARY KEY, "Body" text, "State" well_known, "Queue" known);
		INSERT INTO "Out" VALUES (1, '', 'z', 'm'), (2, '', 'a', 'm'), (3, '', 'm', 'm'), (4, '', 'z', 'a')`)
	testkit.Exec(t, url, "DO $block$"+s.IndexBlock()+"$block$")

	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	table, err := outboxsql.Open(t.Context(), tx, s)
	if err == nil {
		err = outboxsql.CheckConstraints(t.Context(), tx, table)
	}
	if err != nil {
		t.Fatal(err)
	}
	sc := scene{table, t, tx}
	ids := func(where string) string { return sc.column(`SELECT t."Id"` + table.From() + " WHERE " + where) }
	if pending, done := ids(table.Unpublished()), ids(table.Done()); pending != "1" || done != "2" {
		t.Errorf("pending %q, done %q", pending, done)
	}
	sc.exec("SET LOCAL enable_seqscan = off")
	if plan := sc.column("EXPLAIN SELECT" + table.From() + " WHERE " + table.Unpublished()); !strings.Contains(plan, "_unpublished_idx") {
		t.Errorf("the index is not used: %s", plan)
	}
}
