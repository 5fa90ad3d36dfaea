package outboxsql_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// read returns the ids of a table's rows, in the order in which they are read.
func read(t *testing.T, url, name, orderBy string) (ids []string, err error) {
	t.Helper()
	ctx := context.Background()
	tx, err := testkit.Connect(t, url).BeginTx(ctx, pgx.TxOptions{AccessMode: pgx.ReadOnly})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback(ctx) }()
	outbox := outboxsql.Spec{Table: &event.Table{Name: "public." + name, Kind: event.KindEvent}, OrderBy: strings.Fields(orderBy)}
	err = outboxsql.Read(ctx, tx, outbox, nil, func(read outboxsql.Row) error {
		b, row := read.Binding, read.Values
		var ev event.Event
		if err := b.Fill(&ev, row); err != nil {
			return err
		}
		ids = append(ids, string(ev.ID))
		return nil
	})
	return ids, err
}

const columns = "aggregate_type text DEFAULT 'a', aggregate_id text DEFAULT '1', event_type text DEFAULT 'e', payload jsonb, created_at timestamptz DEFAULT now()"

func TestRowsAreReadInTheOrderOfTheOrderingColumn(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE by_seq (id text, seq bigint, "+columns+"); INSERT INTO by_seq (id, seq) VALUES ('a', 10), ('b', 9), ('c', 100)")
	testkit.Exec(t, url, "CREATE TABLE by_id (id bigint, "+columns+"); INSERT INTO by_id (id) VALUES (10), (9), (100)")
	testkit.Exec(t, url, "CREATE TABLE by_other (id text, seq bigint, n int, "+columns+"); INSERT INTO by_other (id, seq, n) VALUES ('a', 1, 3), ('b', 2, 2), ('c', 3, 1)")
	// The update moves a behind b on disk.
	testkit.Exec(t, url, "CREATE TABLE tied (id text, seq bigint, "+columns+`); INSERT INTO tied (id, seq, created_at)
		VALUES ('null', NULL, '2020-01-01'), ('a', 1, '2020-01-02'), ('b', 1, '2020-01-03'); UPDATE tied SET payload = '1' WHERE id = 'a'`)
	testkit.Exec(t, url, "CREATE TABLE by_two (id text, n int UNIQUE, m int, "+columns+`); INSERT INTO by_two (id, n, m, created_at)
		VALUES ('c', NULL, 2, '2020-01-01'), ('b', NULL, 1, '2020-01-03'), ('a', NULL, NULL, '2020-01-02')`)
	testkit.Exec(t, url, "CREATE TABLE tied_ids (id int, seq int, "+columns+"); INSERT INTO tied_ids (id, seq) VALUES (2, 1), (1, 1)")
	for _, tc := range []struct {
		table, orderBy string
		want           []string
	}{
		{"by_seq", "", []string{"b", "a", "c"}},
		{"tied", "", []string{"null", "a", "b"}},
		{"by_two", "n m", []string{"a", "b", "c"}},
		{"by_two", "n", []string{"c", "a", "b"}},
		{"tied_ids", "", []string{"1", "2"}},
		{"by_id", "", []string{"9", "10", "100"}},
		{"by_other", "n", []string{"c", "b", "a"}},
	} {
		if ids, err := read(t, url, tc.table, tc.orderBy); err != nil || !slices.Equal(ids, tc.want) {
			t.Errorf("%s: %v, %v; want %v", tc.table, ids, err, tc.want)
		}
	}
}

func TestReadRefusesRowsWithoutAnOrderingColumn(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE t (id text, "+columns+")")
	if _, err := read(t, url, "t", ""); err != nil {
		t.Fatalf("empty: %v", err)
	}
	testkit.Exec(t, url, "INSERT INTO t (id) VALUES ('a')")
	var unordered *outboxsql.OrderError
	if ids, err := read(t, url, "t", ""); !errors.As(err, &unordered) || len(ids) != 0 {
		t.Fatalf("with a row: %v, %v", ids, err)
	}
	var schema *event.SchemaError
	if _, err := read(t, url, "t", "nothing"); !errors.As(err, &schema) {
		t.Fatalf("ordered by a missing column: %v", err)
	}
}
