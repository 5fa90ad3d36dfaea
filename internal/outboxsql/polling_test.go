package outboxsql_test

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestPollersThatReadATableDifferentlyHaveDifferentMappings(t *testing.T) {
	type change = func(*outboxsql.Spec)
	changes := []change{
		func(*outboxsql.Spec) {},
		func(s *outboxsql.Spec) { s.Columns.ID = "Key" },
		func(s *outboxsql.Spec) { s.OrderBy = []string{"Id", "N"} },
		func(s *outboxsql.Spec) { s.Only = map[string][]string{"Key": {"a"}} },
		func(s *outboxsql.Spec) { s.Only = map[string][]string{"Key": {"a", "b"}} },
		func(s *outboxsql.Spec) { s.Only = map[string][]string{"Code": {"a"}} },
	}
	for _, mark := range []outboxsql.PublishedColumn{{Done: "1"}, {Done: "2"}, {Pending: []string{"1"}}, {Pending: []string{"1", "2"}}} {
		mark.Column = "N"
		changes = append(changes, func(s *outboxsql.Spec) { s.Published = mark })
	}
	for _, key := range []string{"aggregate_type", "aggregate_id"} {
		for _, f := range []event.Field{
			{Value: "x"}, {Column: "Key"}, {Column: "Key", Path: "x"}, {Column: "Key", Before: "x"}, {Column: "Key", After: "x"}, {Column: "Key", Default: new("")},
		} {
			changes = append(changes, func(s *outboxsql.Spec) { s.Fields[key] = f })
		}
	}

	with, seen := scenes(t), map[string]bool{}
	for _, c := range changes {
		must(t, with(c, func(s scene) {
			sql := s.Polling(true)
			if seen[sql.Mapping()] || !reflect.DeepEqual(outboxsql.MarkOf(sql.Mapping()), s.Published) {
				t.Errorf("a setting is missing in %s", sql.Mapping())
			}
			seen[sql.Mapping()] = true

			typ, id := s.Fields["aggregate_type"], s.Fields["aggregate_id"]
			if isPart := typ.Path+typ.Before+typ.After+id.Path+id.Before+id.After != ""; sql.Paged != isPart {
				t.Errorf("%s: the aggregate is left to the poller: %t", sql.Mapping(), sql.Paged)
			}
		}))
	}
}

// twins returns a transaction on an outbox whose two partitions have rows at the same addresses, from the same transaction.
func twins(t *testing.T) scene {
	t.Helper()
	tx, err := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t)).Begin(t.Context())
	must(t, err)
	s := scene{t: t, tx: tx}
	s.exec("CREATE TABLE outbox (id int, seq int, aggregate_version int, published_at timestamptz, note text, " + columns + `) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF outbox FOR VALUES FROM (1) TO (3); CREATE TABLE high PARTITION OF outbox DEFAULT;
		INSERT INTO outbox (id, seq, aggregate_type, aggregate_id) VALUES (1, 1, 'a', 'b/c'), (2, 2, 'a/b', 'c'), (3, 3, 'a', 'c'), (4, 4, 'a', 'c')`)
	s.Table, err = outboxsql.Open(t.Context(), tx, delayedSpec(""))
	must(t, err)
	return s
}

// polled returns the rows of a statement of Polling, as text.
func (s scene) polled(sql string, args ...any) (rows [][]string) {
	s.t.Helper()
	must(s.t, outboxsql.Rows(s.t.Context(), s.tx, sql, args, func(row decoder.Tuple) error {
		var values []string
		for _, v := range row {
			values = append(values, string(v.Data))
		}
		rows = append(rows, values)
		return nil
	}))
	return rows
}

func TestOnlyTheEventThatWasReadIsMarked(t *testing.T) {
	s := twins(t)
	sql := s.Polling(true)
	row := s.polled(sql.Named(), []string{"1"})[0]
	array := func(column int) string { return `{"` + row[column] + `"}` }
	row = s.polled(sql.Listed(true), array(outboxsql.ColPart), array(outboxsql.ColID))[0]
	finish := func() {
		s.polled(sql.Finish(), array(outboxsql.ColRelation), array(outboxsql.ColCtid), array(outboxsql.ColXmin))
		s.polled(sql.FinishListed(), array(outboxsql.ColPart), array(outboxsql.ColID), array(outboxsql.ColVersion))
	}

	s.exec("SAVEPOINT unchanged")
	for change, want := range map[string]string{
		"note = 'x'": "1", "seq = 9": "", "aggregate_type = 'x'": "", "event_type = 'x'": "",
		"aggregate_version = 2": "", "payload = '2'": "", "created_at = 'epoch'": "",
	} {
		s.exec("UPDATE outbox SET " + change + " WHERE id = 1")
		finish()
		s.want(s.Done()+" /* "+change+" */", want)
		s.exec("ROLLBACK TO unchanged")
	}
}

func TestRowsAreToldApartByTypeAndPartition(t *testing.T) {
	s := twins(t)
	hash, _ := s.Aggregate().Hash("t.id")
	s.want(hash+" = (SELECT "+hash+s.From()+" WHERE id = 3)", "34")
	for name, want := range map[string]string{"a/c": "34", "a/b/c": "12", "b/c": ""} {
		condition, _ := s.Aggregate().IsNamed(name)
		s.want(condition, want)
	}

	s.exec("INSERT INTO outbox (id) SELECT generate_series(5, 500)")
	var addresses []outboxsql.Address
	query := "SELECT " + outboxsql.AddressColumns + s.From() + " WHERE id IN (1, 3, 500) ORDER BY id DESC"
	must(t, outboxsql.Rows(t.Context(), s.tx, query, nil, func(row decoder.Tuple) error {
		addresses = append(addresses, outboxsql.AddressOf(row[0], row[1]))
		return nil
	}))

	var ids []string
	err := outboxsql.RowsAt(t.Context(), s.tx, s.Table, append(addresses, outboxsql.Address{Row: 1}), func(r outboxsql.Row) error {
		ids = append(ids, string(r.Values[0].Data))
		return nil
	})
	if err == nil || !slices.Equal(ids, []string{"500", "3", "1"}) {
		t.Errorf("three rows and a free address give %v, %v", ids, err)
	}
}

// The aggregate ids are stored out of line, so PostgreSQL counts how often it reads one.
func TestWorkForBlockedRowsGrowsWithTheirNumberAndNotItsSquare(t *testing.T) {
	s := twins(t)
	s.exec(`TRUNCATE outbox; ALTER TABLE outbox ALTER aggregate_id SET STORAGE EXTERNAL;
		INSERT INTO outbox (id, seq, aggregate_type, aggregate_id) SELECT i, i, 'a', i || repeat('x', 3000) FROM generate_series(101, 300) i`)
	sql := s.Polling(false)
	var ids, aggregates, from, parts []string
	for id := 101; id <= 300; id++ {
		ids = append(ids, strconv.Itoa(id))
	}
	for _, row := range s.polled(sql.Named(), ids) {
		aggregates, from = append(aggregates, row[outboxsql.ColAggregate]), append(from, row[outboxsql.ColOrderValue])
		parts = append(parts, row[outboxsql.ColPart])
	}
	from[7] = "109" // row 108 lies before the first blocked row of its aggregate

	reads := func() int {
		n, err := strconv.Atoi(s.column(`SELECT pg_stat_get_xact_tuples_fetched(indexrelid) FROM pg_index, pg_class c
			WHERE indrelid = reltoastrelid AND c.oid = 'high'::regclass`))
		must(t, err)
		return n
	}
	array := func(values []string) string { return "{" + strings.Join(values, ",") + "}" }
	before := reads()
	due := s.polled(sql.Read(false), array(aggregates), array(from), array(parts), 100)
	if len(due) != 1 || due[0][outboxsql.ColOrderValue] != "108" {
		t.Errorf("%d rows are due, want only row 108", len(due))
	}
	if n := reads() - before; n < len(ids) || n > 20*len(ids) {
		t.Errorf("%d parts of aggregate ids were read for %d rows", n, len(ids))
	}
}
