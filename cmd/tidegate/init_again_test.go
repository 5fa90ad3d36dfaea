package main

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestInitAgainKeepsWhatTheUserHasChosen(t *testing.T) {
	t.Parallel()
	url, file := testkit.SharedPostgres(t).PlainDatabase(t), filepath.Join(t.TempDir(), "tidegate.yaml")
	testkit.Exec(t, url, `CREATE TABLE customers (id int PRIMARY KEY, token text NOT NULL UNIQUE, city text, street text, email text, fax text);
		CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb, headers jsonb, queue text,
			shop text, created_at timestamptz NOT NULL DEFAULT now(), situacao text NOT NULL DEFAULT 'PENDENTE')`)
	load := func() *config.Config {
		t.Helper()
		cfg, _, err := config.Load(config.Options{File: file, Environ: []string{"TIDEGATE_POSTGRES_URL=" + url}})
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	again := func() (*config.Config, string) {
		t.Helper()
		args := []string{"init", "--force", "--url", url, "--outbox", "outbox", "--table", "public.*", "-o", file}
		code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: args})
		if code != 0 {
			t.Fatalf("init ended with %d: %s", code, output)
		}
		return load(), output
	}

	const chosen = `
outboxes:
  - table: public.outbox
    subject: "events.{event_type}"
    format: cloudevents
    headers: {Shop: shop}
    only: {queue: [1, null]}
    published: {column: situacao, pending: PENDENTE, done: ENVIADO}
    columns: {aggregate_type: {value: order}, payload: {column: payload, path: data}, headers: "", version: "", traceparent: ""}
tables:
  - {table: public.customers, key: token, columns: [city, {mail: email}, fax], geometry: none, only: {city: Kiel}, collection: people}
`
	write(chosen)
	before := load()
	for range 2 {
		if after, _ := again(); !reflect.DeepEqual(after.Outboxes, before.Outboxes) || !reflect.DeepEqual(after.Tables, before.Tables) {
			t.Errorf("the file had\n%+v\n%+v\nand has\n%+v\n%+v", before.Outboxes, before.Tables, after.Outboxes, after.Tables)
		}
	}

	write(strings.Replace(chosen, "cloudevents", "unknown", 1))
	testkit.Exec(t, url, "ALTER TABLE customers DROP fax, ADD country text; ALTER TABLE outbox DROP shop")
	after, output := again()
	if o := after.Outboxes[0]; o.Format != "tidegate" || o.Headers != nil || o.Columns.Headers != "" || strings.Join(after.Tables[0].Columns, " ") != "city email" {
		t.Errorf("with an invalid value and other columns, the file has\n%+v\n%+v", o, after.Tables[0])
	}
	for _, want := range []string{"that they name: headers.", "no longer has them: fax.", "street, country."} {
		if !strings.Contains(output, want) {
			t.Errorf("%q is missing:\n%s", want, output)
		}
	}
}
