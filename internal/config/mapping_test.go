package config_test

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

const outboxHead = "outboxes:\n  - table: cap.published\n    "

func TestMappingIsReadAndShown(t *testing.T) {
	cfg, origins := mustLoad(t, outboxHead+`columns:
      id: {column: Id}
      aggregate_type: {value: 007}
      aggregate_id: {column: Content, path: 'Value."a.b"[0]', default: ""}
      payload: {columns: [a, b]}
    subject: "events.{column:Name...}"
    headers: {app.Retries: Retries, Content-Type: {value: application/json}}
    only: {Version: [1.10, 2026-01-01], live: true, dead_at: null, n: [null, 0]}
    order_by: [Added, Id]
    published: {column: Status, pending: 0, done: 1, at: Sent}
    format: cloudevents
  - {table: a.b, published: sent, columns: {id: x, payload: y}}
`)
	table := cfg.Outboxes[0].EventTable()
	got := []any{table.Columns.ID, table.Fields, table.Headers[1], table.Carried, table.Only, cfg.Outboxes[0].Published, cfg.Outboxes[1].Published}
	want := []any{
		"Id",
		map[string]event.Field{
			"aggregate_type": {Value: "007"}, "payload": {Columns: []string{"a", "b"}},
			"aggregate_id": {Column: "Content", Path: `Value."a.b"[0]`, Default: new("")},
		},
		event.HeaderField{Name: "app.Retries", Field: event.Field{Column: "Retries"}},
		[]string{"Name"},
		map[string][]string{"Version": {"1.10", "2026-01-01"}, "live": {"true"}, "dead_at": {event.Null}, "n": {event.Null, "0"}},
		config.Published{Column: "Status", Pending: []string{"0"}, Done: "1", At: "Sent"},
		config.Published{Column: "sent"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	var shown bytes.Buffer
	if err := config.WriteYAML(&shown, cfg, origins); err != nil {
		t.Fatal(err)
	}
	if again, _ := mustLoad(t, shown.String()); !reflect.DeepEqual(cfg, again) {
		t.Errorf("another configuration is read from\n%s", &shown)
	}
	err := config.WriteJSON(&shown, cfg, origins)
	for _, released := range []string{`"order_by": ""`, `"aggregate_id": "aggregate_id"`, `"password_command": []`} {
		if err != nil || !strings.Contains(shown.String(), released) {
			t.Errorf("JSON lacks %s: %v", released, err)
		}
	}
}

func TestWrongMappingNamesItsLine(t *testing.T) {
	for text, want := range map[string]string{
		"columns: {id: {column: a, path: b}}":         "must be a whole column",
		"columns: {payload: {colum: a}}":              "has the unknown key colum",
		"columns: {payload: {path: a}}":               "needs a column or a value",
		"columns: {payload: {column: a, value: b}}":   "has more than one of",
		"columns: {payload: {column: a, path: a..b}}": "has a path that cannot be read",
		"columns: {payload: {column: a, default: }}":  "has an empty default",
		"columns: {event_type: {columns: [a]}}":       "has columns",
		"columns: {aggregate_id: {columns: [a]}}":     "has only one name in columns",
		"headers: {Nats-Rollup: a}":                   "is reserved",
		"headers: {a b: a}":                           "is not a valid header name",
		"headers: meta":                               "is not a group",
		"only: {a: x, b}":                             "has no value",
		"published: !choose":                          "is a question",
		"only: {a: []}":                               "has no value",
		"order_by: [a, a]":                            "names a column twice",
		"published: {done: 1}":                        "is given without published.column",
		"published: {column: s, pending: 1, done: 1}": "is also a value of pending",
		"published: created_at":                       "is also a part of the event",
	} {
		if _, _, err := load(t, outboxHead+text); err == nil || !strings.Contains(err.Error(), "tidegate.yaml:3): "+want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestAnswerBesideItsQuestionSaysWhichLineToDelete(t *testing.T) {
	if _, _, err := load(t, outboxHead+"published: !choose\n    published: sent_at"); err == nil || !strings.Contains(err.Error(), "delete the line with !choose") {
		t.Error(err)
	}
}

func TestLostColumnIsNotUnmapped(t *testing.T) {
	const both = "id: id, payload: payload"
	for _, c := range []struct{ columns, table, missing string }{
		{both, "", ""},
		{both, "created_at", ""},
		{both, "event_type created_at", ""},
		{both + ", aggregate_id: k", "k", ""},
		{"aggregate_id: {value: a}", "event_type created_at", ""},
		{`aggregate_type: ""`, "aggregate_id event_type created_at", ""},
		{both, "aggregate_type event_type created_at", "aggregate_id"},
		{both, "aggregate_type aggregate_id event_type", "created_at"},
		{both + ", aggregate_type: k, event_type: k", "k created_at", "aggregate_id"},
		{both + ", event_type: event_type", "", "event_type"},
		{"payload: {column: payload, path: a}", "aggregate_id event_type created_at", "aggregate_type"},
		{"id: id", "", "event_type"},
		{"", "", "event_type"},
	} {
		cfg, _ := mustLoad(t, outboxHead+"columns: {"+c.columns+"}")
		columns := []event.Column{{Name: "payload", TypeOID: pgtype.JSONOID}}
		for name := range strings.FieldsSeq("id " + c.table) {
			columns = append(columns, event.Column{Name: name, TypeOID: pgtype.Int8OID})
		}
		_, err := cfg.Outboxes[0].EventTable().BindColumns(columns)
		if (err == nil) != (c.missing == "") || err != nil && !strings.Contains(err.Error(), c.missing+": missing") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestDueNeedsPollingAndComesFirstInTheOrder(t *testing.T) {
	const polled = "source: {kind: poll}\n" + outboxHead
	for text, want := range map[string]string{
		outboxHead + "due: at":                      "needs polling",
		polled + "due: at\n    order_by: [seq, at]": "does not begin with the column of outboxes[0].due",
		polled + "due: at\n    published: at":       "is also the mark",
		polled + "due: published_at":                "is also the mark",
	} {
		if _, _, err := load(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	if cfg, _ := mustLoad(t, polled+"due: at\n    order_by: [at, seq]"); cfg.Outboxes[0].Due != "at" {
		t.Errorf("due is %q", cfg.Outboxes[0].Due)
	}
}

func TestPendingCanHoldNull(t *testing.T) {
	for text, want := range map[string][]string{"[null]": {event.Null}, "[null, NEW, 0]": {event.Null, "NEW", "0"}, `["null"]`: {"null"}, "null": nil} {
		cfg, origins := mustLoad(t, outboxHead+"published: {column: status, done: SENT, pending: "+text+"}")
		var shown bytes.Buffer
		if err := config.WriteYAML(&shown, cfg, origins); err != nil {
			t.Fatal(err)
		}
		again, _ := mustLoad(t, shown.String())
		for _, c := range []*config.Config{cfg, again} {
			if got := c.Outboxes[0].Published.Pending; !reflect.DeepEqual(got, want) {
				t.Errorf("pending: %s is read as %q, want %q", text, got, want)
			}
		}
		if warned := len(origins.Doubts()) > 0; warned != (want == nil) {
			t.Errorf("pending: %s has the warnings %v", text, origins.Doubts())
		}
	}
}

func TestTimeZoneMustBeANameThatPostgresReadsAsIANADoes(t *testing.T) {
	for name, valid := range map[string]bool{"UTC": true, "Asia/Tokyo": true, "CET": false, "+02": false, "Local": false, "Asia/Tokio": false} {
		_, _, err := config.Load(config.Options{Text: outboxHead + `time_zone: "` + name + `"`, Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
		if (err == nil) != valid {
			t.Errorf("time_zone: %s gives %v", name, err)
		}
	}
}
