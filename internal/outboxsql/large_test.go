package outboxsql_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/rowlimit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOfALargeRowOnlyWhatFitsIsRead(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	// In the second row, only an unmapped column is large.
	testkit.Exec(t, url, `CREATE TABLE large AS SELECT id, now() AS created_at, 'boat' AS aggregate_type, 'Scanned' AS event_type,
		doc AS text, doc::jsonb AS jsonb, convert_to(doc, 'UTF8') AS bytea, doc || junk AS broken, '7' AS aggregate_id, 'small' AS payload,
		repeat('y', 10000000 - size) AS unmapped
		FROM (VALUES (1, 10000000, '}'), (2, 100, '')) AS v(id, size, junk), concat('{"scan": "', repeat('x', size), '", "key": "8"}') AS doc`)
	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	rowlimit.Prepare(&config.Config)
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	type fields = map[string]event.Field
	key := func(column string) event.Field { return event.Field{Column: column, Path: "key"} }
	for name, c := range map[string]struct {
		fields     fields
		maxPayload int
		aggregate  string
		// payload is the length of the payload, or 0 if the row is refused.
		payload int
	}{
		"unmapped columns":              {aggregate: "7", payload: 5},
		"members":                       {fields: fields{"aggregate_id": key("jsonb"), "payload": key("bytea")}, aggregate: "8", payload: 1},
		"a payload with its aggregate":  {fields: fields{"aggregate_id": key("text"), "payload": {Column: "text"}}, aggregate: "8"},
		"a large member":                {fields: fields{"payload": {Column: "jsonb", Path: "scan"}}, aggregate: "7"},
		"invalid JSON":                  {fields: fields{"payload": key("broken")}, aggregate: "7"},
		"headers":                       {fields: fields{"headers": {Column: "jsonb"}}, aggregate: "7"},
		"an aggregate":                  {fields: fields{"aggregate_id": {Column: "text"}}},
		"a bytea that fits max_payload": {fields: fields{"payload": {Column: "bytea"}}, maxPayload: 10_001_000, aggregate: "7", payload: 10_000_024},
	} {
		spec := outboxsql.Spec{Table: &event.Table{Name: "public.large", Kind: event.KindEvent, Fields: c.fields}, MaxPayload: c.maxPayload}
		row, err := outboxsql.One(t.Context(), conn, spec, []byte("1"), "")
		if err != nil {
			t.Fatal(err)
		}
		var ev event.Event
		err = row.Binding.Fill(&ev, row.Values)
		if refused := row.Omitted.Err != nil; refused != (c.payload == 0) || string(ev.AggregateID) != c.aggregate {
			t.Errorf("%s: aggregate %.20q, %+v", name, ev.AggregateID, row.Omitted)
		}
		if c.payload > 0 && (err != nil || len(ev.Payload) != c.payload) {
			t.Errorf("%s: a payload of %d bytes, %v", name, len(ev.Payload), err)
		}
	}

	// What was left out of one row must not count against the next.
	spec := outboxsql.Spec{Table: &event.Table{Name: "public.large", Kind: event.KindEvent, Fields: fields{"payload": {Column: "text"}}}}
	table, err := outboxsql.Open(t.Context(), conn, spec)
	must(t, err)
	var rows []outboxsql.Omitted
	must(t, table.Rows(t.Context(), conn, "SELECT * FROM large ORDER BY id", nil, 0, func(_ decoder.Tuple, o outboxsql.Omitted) error {
		rows = append(rows, o)
		return nil
	}))
	if len(rows) != 2 || rows[0].Err == nil {
		t.Fatalf("the first of two rows is not refused: %+v", rows)
	}
	if second := rows[1]; second.Err != nil || second.Mapped || second.Size/1_000_000 != 10 {
		t.Errorf("the second row: %+v", second)
	}
}
