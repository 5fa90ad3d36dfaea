package outboxsql_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// odd is a value that breaks careless quoting.
const odd = `it's 100%s \ $1`

const mixed = `CREATE TYPE state AS ENUM ('NEW', 'SENT', 'FAILED');
CREATE TABLE "Out" ("Id" text COLLATE "en-x-icu" PRIMARY KEY, "Body" text, "Key" text, "State" state, "Flag" bool, "Sent" timestamp, "N" smallint,
	"Code" char(4), "Millis" bigint, "Local" timestamp, "Tx" xid8 NOT NULL, "At" timestamptz);
INSERT INTO "Out" VALUES ('A', 'no JSON', $q$` + odd + `$q$, 'NEW', NULL, NULL, 0, 'x', 1000, '1970-01-01 09:00:01', '10'),
	('B', '{}', 'all', 'SENT', true, now(), 1, 'y', 2000, '1970-01-01 09:00:02', '10'),
	('a', '{}', NULL, 'FAILED', false, NULL, NULL, NULL, 9223372036854775807, NULL, '9')`

func spec(change func(*outboxsql.Spec)) outboxsql.Spec {
	s := outboxsql.Spec{Table: &event.Table{Name: "public.Out", Kind: event.KindEvent, Columns: event.Columns{ID: "Id", Payload: "Body"}}, OrderBy: []string{"Id"}}
	s.Fields = map[string]event.Field{"aggregate_type": {Value: "t"}, "aggregate_id": {Value: "i"}, "event_type": {Value: "e"}}
	change(&s)
	return s
}

// scene is a transaction on the table of mixed.
type scene struct {
	*outboxsql.Table
	t  *testing.T
	tx pgx.Tx
}

func (s scene) exec(sql string) {
	s.t.Helper()
	if _, err := s.tx.Exec(s.t.Context(), sql); err != nil {
		s.t.Fatalf("%s: %v", sql, err)
	}
}

// column returns the first values of a query's rows, joined.
func (s scene) column(sql string) (all string) {
	s.t.Helper()
	if err := outboxsql.Rows(s.t.Context(), s.tx, sql, nil, func(row decoder.Tuple) error { all += string(row[0].Data); return nil }); err != nil {
		s.t.Fatalf("%s: %v", sql, err)
	}
	return all
}

func (s scene) want(condition, ids string) {
	s.t.Helper()
	order, _ := s.Order()
	if got := s.column("SELECT " + s.ID() + s.From() + " WHERE " + condition + " ORDER BY " + order.SQL()); got != ids {
		s.t.Errorf("%s: rows %q, want %q", condition, got, ids)
	}
}

// scenes creates the table, and returns a function that checks it with a Spec and rolls back. Its error is that of Open.
func scenes(t *testing.T) func(func(*outboxsql.Spec), func(scene)) error {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, mixed+"; DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET TimeZone = ''Asia/Tokyo''', current_database()); END $$")
	conn := testkit.Connect(t, url)
	return func(change func(*outboxsql.Spec), check func(scene)) (err error) {
		s := scene{t: t}
		if s.tx, err = conn.Begin(t.Context()); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.tx.Rollback(t.Context()) }()
		s.exec(strings.Join(outboxsql.AsReplicated, ";"))
		if s.Table, err = outboxsql.Open(t.Context(), s.tx, spec(change)); err == nil {
			check(s)
		}
		return err
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEachKindOfMarkSelectsAndFinishesRows(t *testing.T) {
	with := scenes(t)
	for _, c := range []struct {
		mark           outboxsql.PublishedColumn
		pending, after string
	}{
		{outboxsql.PublishedColumn{Column: "Sent"}, "Aa", "ABa"},
		{outboxsql.PublishedColumn{Column: "Flag"}, "Aa", "ABa"},
		{outboxsql.PublishedColumn{Column: "N", Done: "1"}, "Aa", "ABa"},
		{outboxsql.PublishedColumn{Column: "State", Pending: []string{"NEW"}, Done: "SENT", At: "Sent"}, "A", "AB"},
		{outboxsql.PublishedColumn{Column: "Key", Pending: []string{odd, "other"}, Done: "all"}, "A", "AB"},
	} {
		must(t, with(func(s *outboxsql.Spec) { s.Marks, s.Published = true, c.mark }, func(s scene) {
			s.want(s.Unpublished(), c.pending)
			s.want(s.Done(), "B")
			s.want(s.Stays(), "Aa")
			s.exec(s.Lock() + ";" + s.Finish() + " WHERE " + s.Unpublished())
			s.want(s.Unpublished(), "")
			s.want(s.Done(), c.after)
		}))
	}
}

func TestOnlySelectsTheSameRowsInSQLAndFromASlot(t *testing.T) {
	with := scenes(t)
	for _, c := range [][3]string{{"Key", odd, "A"}, {"Flag", "true", "B"}, {"Flag", "no", "a"}, {"N", "01", "B"}, {"Code", "x", "A"}, {"State", "FAILED", "a"}} {
		must(t, with(func(s *outboxsql.Spec) { s.Only = map[string][]string{c[0]: {c[1]}} }, func(s scene) {
			s.want(s.Ours(), c[2])
			s.want("NOT ("+s.Stays()+")", c[2])
			must(t, outboxsql.Rows(t.Context(), s.tx, "SELECT "+s.All()+s.From(), nil, func(row decoder.Tuple) error {
				if s.Binding.Selects(row) != (string(row[0].Data) == c[2]) {
					t.Errorf("%v: Selects differs for row %s", c, row[0].Data)
				}
				return nil
			}))
		}))
	}
}

func TestValueThatDoesNotFitIsNamed(t *testing.T) {
	with := scenes(t)
	for want, change := range map[string]func(*outboxsql.Spec){
		`"new"`: func(s *outboxsql.Spec) { s.Only = map[string][]string{"State": {"NEW", "new"}} },
		`"yes"`: func(s *outboxsql.Spec) { s.Published = outboxsql.PublishedColumn{Column: "N", Done: "yes"} },
		"also a value": func(s *outboxsql.Spec) {
			s.Published = outboxsql.PublishedColumn{Column: "Flag", Done: "t", Pending: []string{"true"}}
		},
		"neither":          func(s *outboxsql.Spec) { s.Published.Column = "State" },
		"set as published": func(s *outboxsql.Spec) { s.Published.Column = "sent" },
		"set published.done": func(s *outboxsql.Spec) {
			s.Marks, s.Published = true, outboxsql.PublishedColumn{Column: "N", Pending: []string{"0"}}
		},
	} {
		var schema *event.SchemaError
		if err := with(change, func(scene) {}); !errors.As(err, &schema) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestTimesAndListsOfColumnsAreCompared(t *testing.T) {
	with := scenes(t)
	for _, created := range []string{"Millis", "Local"} {
		must(t, with(func(s *outboxsql.Spec) { s.Columns.CreatedAt, s.OrderBy = created, []string{"Tx", "Id"} }, func(s scene) {
			s.want(s.Times().Created("<", time.Unix(2, 0)), "A")
			s.want(s.Times().CreatedAt()+" = to_timestamp(2)", "B")
			order, _ := s.Order()
			s.want(order.Compare("<=", []string{"10", "A"}), "aA")
			if order.Doubt() == "" {
				t.Error("the order counts as exact, although the application fills its columns")
			}
		}))
	}
}

func TestBothWaysToCreateTheIndexServePolling(t *testing.T) {
	with, fallback := scenes(t), odd
	aggregateIDs := []event.Field{{Value: "i"}, {Column: "Key"}, {Column: "Key", Default: &fallback}, {Column: "Body", Path: "a"}}
	marks := []outboxsql.PublishedColumn{{Column: "Flag"}, {Column: "State", Pending: []string{"NEW"}, Done: "SENT"}}

	// The index's key depends on the aggregate, and its condition on the mark.
	for _, id := range aggregateIDs {
		for _, mark := range marks {
			configure := func(s *outboxsql.Spec) { s.Fields["aggregate_id"], s.Published, s.Marks = id, mark, true }
			must(t, with(configure, checkBothWaysToIndex))
		}
	}
}

func checkBothWaysToIndex(s scene) {
	access, err := outboxsql.ReadAccess(s.t.Context(), s.tx, s.Table, "Id")
	must(s.t, err)
	if access.Indexed {
		s.t.Errorf("%s: the index is found before it is created", access.CreateIndex[0])
	}

	s.wantPollingIndex(strings.Replace(access.CreateIndex[0], "CONCURRENTLY", "", 1)) // a transaction does not allow that
	s.wantPollingIndex("DO $x$" + s.IndexBlock() + "$x$")
}

// wantPollingIndex checks that a statement creates an index which ReadAccess finds, and which spares polling a sort. It undoes the statement.
func (s scene) wantPollingIndex(create string) {
	s.t.Helper()
	s.exec("SAVEPOINT s; SET LOCAL enable_sort = off; " + create)
	if access, err := outboxsql.ReadAccess(s.t.Context(), s.tx, s.Table, "Id"); err != nil || !access.Indexed {
		s.t.Errorf("%s: the index is not found: %v", create, err)
	}

	order, _ := s.Order()
	plan := s.column("EXPLAIN SELECT" + s.From() + " WHERE " + s.Unpublished() + " AND " + s.Aggregate().Partition() + " = 0 ORDER BY " + order.SQL())
	if strings.Contains(plan, "Sort") {
		s.t.Errorf("%s: polling still sorts: %s", create, plan)
	}
	s.exec("ROLLBACK TO s")
}

// A batch reads rows that were created after its transaction began. A zoneless mark is in the server's zone.
func TestAMarkHasTheTimeOfItsStatement(t *testing.T) {
	with := scenes(t)
	const inServerZone = `"Sent" = statement_timestamp() AT TIME ZONE 'Asia/Tokyo'`
	for _, c := range []struct {
		mark    outboxsql.PublishedColumn
		isRight string
	}{
		{outboxsql.PublishedColumn{Column: "Sent"}, inServerZone},
		{outboxsql.PublishedColumn{Column: "Flag", At: "Sent"}, inServerZone},
		{outboxsql.PublishedColumn{Column: "At"}, `"At" = statement_timestamp()`},
		{outboxsql.PublishedColumn{Column: "Millis"}, `"Millis" = (extract(epoch FROM statement_timestamp()) * 1000)::bigint`},
	} {
		must(t, with(func(s *outboxsql.Spec) { s.Published, s.Marks = c.mark, true }, func(s scene) {
			if got := s.column(s.Finish() + " RETURNING " + c.isRight); got != "ttt" {
				t.Errorf("%s: got %q, want true for three rows", c.isRight, got)
			}
		}))
	}
}

// The application's clock may be ahead, and a column may round its time up.
func TestAMarkDoesNotPrecedeTheCreationOfItsRow(t *testing.T) {
	with := scenes(t)
	for _, c := range []struct {
		mark           outboxsql.PublishedColumn
		ahead, isRight string
	}{
		{outboxsql.PublishedColumn{Column: "Sent"}, "50 s", `"Sent" = "At" AT TIME ZONE 'Asia/Tokyo'`},
		{outboxsql.PublishedColumn{Column: "Flag", At: "Sent"}, "50 s", `"Sent" = "At" AT TIME ZONE 'Asia/Tokyo'`},
		{outboxsql.PublishedColumn{Column: "Millis"}, "50 s", `"Millis" = (extract(epoch FROM "At") * 1000)::bigint`},
		{outboxsql.PublishedColumn{Column: "Sent"}, "1 day", `"Sent" = statement_timestamp() AT TIME ZONE 'Asia/Tokyo'`},
	} {
		must(t, with(func(s *outboxsql.Spec) { s.Published, s.Marks, s.Columns.CreatedAt = c.mark, true, "At" }, func(s scene) {
			s.exec("UPDATE " + s.Quoted() + ` SET "At" = statement_timestamp() + interval '` + c.ahead + "'")
			if got := s.column(s.Finish() + " RETURNING " + c.isRight); got != "ttt" {
				t.Errorf("%s: got %q, want true for three rows", c.isRight, got)
			}
		}))
	}
}

func TestTheBacklogIsAsOldAsItsOldestPendingRow(t *testing.T) {
	byID := func(s *outboxsql.Spec) {
		s.Fields["aggregate_id"], s.Columns.CreatedAt = event.Field{Column: "Id"}, "At"
		s.Published.Column, s.Marks = "Flag", true
	}
	must(t, scenes(t)(byID, func(s scene) {
		s.exec(`UPDATE "Out" SET "At" = now() - interval '1 s' * CASE "Id" WHEN 'A' THEN 60 WHEN 'B' THEN 600 ELSE 6 END`)
		for _, indexed := range []bool{false, true} {
			var rows, seconds float64
			must(t, s.tx.QueryRow(t.Context(), s.Polling(indexed).Count(), 10).Scan(&rows, &seconds))
			if rows != 2 || seconds != 60 {
				t.Errorf("indexed: %t: %v rows of up to %v s, want 2 and 60", indexed, rows, seconds)
			}
		}
	}))
}

func TestEveryColumnOfAFilterAppliesToEveryState(t *testing.T) {
	with := scenes(t)
	for _, c := range []struct {
		only                         map[string][]string
		ours, done, neither, staying string
	}{
		{map[string][]string{"Key": {"all", event.Null}}, "Ba", "B", "a", "Aa"},
		{map[string][]string{"Key": {event.Null}}, "a", "", "a", "ABa"},
		{map[string][]string{"Key": {"all", event.Null}, "N": {"0", "1"}}, "B", "B", "", "Aa"},
	} {
		mark := outboxsql.PublishedColumn{Column: "State", Pending: []string{"NEW"}, Done: "SENT"}
		must(t, with(func(s *outboxsql.Spec) { s.Only, s.Published = c.only, mark }, func(s scene) {
			s.want(s.Ours(), c.ours)
			s.want(s.Unpublished(), "")
			s.want(s.Done(), c.done)
			s.want(s.Neither(), c.neither)
			s.want(s.Stays(), c.staying)

			s.Published.Done = ""
			s.want(s.Unfinished(), c.ours)

			s.Published, s.Marks = outboxsql.PublishedColumn{Column: "Flag"}, true
			s.want(s.Stays(), c.staying)
		}))
	}
}

func TestABoundaryNeedsItsDatabaseItsIDAndEachOfItsBounds(t *testing.T) {
	must(t, scenes(t)(func(*outboxsql.Spec) {}, func(s scene) {
		for name, change := range map[string]func(*outboxsql.Boundary){
			"nothing":        func(*outboxsql.Boundary) {},
			"the database":   func(b *outboxsql.Boundary) { b.Of.Database++ },
			"the id":         func(b *outboxsql.Boundary) { b.Of.ID = "Key" },
			"an added row":   func(b *outboxsql.Boundary) { b.AddedOutbox.Column = "renamed" },
			"a doubtful row": func(b *outboxsql.Boundary) { b.Unproven.Column = "renamed" },
		} {
			stored, err := outboxsql.NewBoundary(t.Context(), s.tx, s.Table)
			must(t, err)
			stored.Missing.IDs = []string{"A"}
			change(&stored)

			got, err := stored.Applicable(t.Context(), s.tx, s.Table)
			if err != nil || got.Unproven.All == (name == "nothing") || got.Missing.IsZero() {
				t.Errorf("after a change of %s: %+v, %v", name, got, err)
			}
		}
	}))
}
