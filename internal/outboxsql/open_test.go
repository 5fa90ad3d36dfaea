package outboxsql_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

type queryCounter struct{ n int }

func (c *queryCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	c.n++
	return ctx
}

func (*queryCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestOpenAllGivesEachTableItsOwnAnswer(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	const usual = "aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz"
	testkit.Exec(t, url, `CREATE TABLE counted (id serial PRIMARY KEY, `+usual+`);
		CREATE TABLE repeated (id int NOT NULL, `+usual+`);
		CREATE TABLE quoted (id uuid, "a"",\b" int NOT NULL UNIQUE, `+usual+`);
		CREATE TABLE narrow (id int);
		CREATE TABLE filtered (id serial, queue int, `+usual+`)`)
	if _, err := testkit.Connect(t, url).Exec(t.Context(), "BEGIN; LOCK counted, quoted"); err != nil {
		t.Fatal(err)
	}

	var specs []outboxsql.Spec
	for _, name := range []string{"narrow", "counted", "absent", "filtered", "repeated", "quoted"} {
		specs = append(specs, outboxsql.Spec{Table: &event.Table{Name: "public." + name, Kind: event.KindEvent, Columns: event.DefaultColumns(event.KindEvent)}})
	}
	specs[3].Published = outboxsql.PublishedColumn{Column: "queue", Pending: []string{"no number"}, Done: "1"}
	specs[5].OrderBy = []string{`a",\b`}

	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	var queries queryCounter
	config.Tracer, config.RuntimeParams["lock_timeout"] = &queries, "1ms"
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	all, err := outboxsql.OpenAll(t.Context(), conn, specs)
	if err != nil || queries.n != 2 {
		t.Fatalf("%v after %d queries, want 2: %v", err, queries.n, all)
	}

	for i, want := range []string{"unfit", "grows true, unique true", "missing", "unfit key", "grows false, unique false", "grows false, unique true"} {
		var got string
		switch o := all[i]; {
		case errors.Is(o.Unfit, outboxsql.ErrMissing):
			got = "missing"
		case errors.As(o.Unfit, new(*outboxsql.KeyError)):
			got = "unfit key"
		case o.Unfit != nil:
			got = "unfit"
		default:
			order, _ := o.Table.Order()
			got = fmt.Sprintf("grows %v, unique %v", o.Table.GrowthOf("id").Grows(), outboxsql.OrderIsUnique(order))
		}
		if got != want || (len(all[i].Columns) == 0) != (want == "missing") {
			t.Errorf("%s: %s with %d columns (%v), want %s", specs[i].Name, got, len(all[i].Columns), all[i].Unfit, want)
		}
	}
}
