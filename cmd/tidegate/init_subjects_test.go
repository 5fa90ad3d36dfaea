package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// initOver runs init where a file has the text former, or where there is none. It returns the new file's outboxes, and the output.
func initOver(t *testing.T, former string, args ...string) ([]config.Outbox, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if former != "" {
		if err := os.WriteFile(file, []byte(former), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	code, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: append([]string{"init", "-o", file}, args...)})
	if code != 0 {
		t.Fatalf("init ended with %d: %s", code, output)
	}
	testkit.AddNoColumn(t, file)
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	return cfg.Outboxes, output
}

func TestInitGivesTheDefaultSubjectOnlyToANewOutbox(t *testing.T) {
	t.Parallel()
	const byType = "outbox.{column:eventType...}"
	url, server := testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t)
	testkit.Exec(t, url, `CREATE TABLE "Outbox" (id serial PRIMARY KEY, "aggregateType" text NOT NULL, "aggregateId" text NOT NULL,
		"eventType" text NOT NULL, payload jsonb NOT NULL)`)
	want := func(when, subject, former string, args ...string) {
		t.Helper()
		outboxes, output := initOver(t, former, append([]string{"--url", url, "--nats-url", server.URL()}, args...)...)
		if got := outboxes[0].Subject; got != subject {
			t.Errorf("%s: the subject is %s, want %s", when, got, subject)
		}
		if named := strings.Contains(output, config.DefaultSubject); named == (subject == config.DefaultSubject) {
			t.Errorf("%s: names the default: %t\n%s", when, named, output)
		}
	}
	want("new", config.DefaultSubject, "")
	want("new in the file", config.DefaultSubject, "outboxes: [{table: other}]", "--force")
	want("new, with --force", config.DefaultSubject, "", "--force")
	want("a script that cannot see NATS", config.DefaultSubject, "", "--force", "--nats-url", testkit.NATS(t, testkit.NATSWithoutJetStream()).URL())
	want("the file of 0.6.0", byType, `outboxes: [{table: public.Outbox, subject: "`+byType+`"}]`, "--force")
	testkit.Exec(t, url, `CREATE PUBLICATION tidegate FOR TABLE "Outbox"`)
	want("published with the default", config.DefaultSubject, "outboxes: [{table: Outbox}]", "--force")
	want("published, without file and stream", byType, "")
	stream := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.*.*"}}
	if _, err := server.JetStream(t).CreateStream(t.Context(), stream); err != nil {
		t.Fatal(err)
	}
	want("the stream shows the default", config.DefaultSubject, "", "--force")
}

func TestInitSkipsANewEventStoreBesideAnOutbox(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	want := func(when string, tables int, warns bool, former string, args ...string) {
		t.Helper()
		outboxes, output := initOver(t, former, append(args, "--url", url)...)
		if len(outboxes) != tables || strings.Contains(output, "also written to") != warns {
			t.Errorf("%s: %d outboxes, want %d:\n%s", when, len(outboxes), tables, output)
		}
	}
	testkit.Exec(t, url, "CREATE TABLE events (id serial PRIMARY KEY, aggregate_id text, event_type text, data jsonb, version int)")
	want("alone", 1, false, "")
	testkit.Exec(t, url, "CREATE TABLE outbox (id serial PRIMARY KEY, event_type text, payload jsonb)")
	want("beside an outbox", 1, true, "")
	want("on request", 2, false, "", "--outbox", "events", "--outbox", "outbox")
	want("in the file", 2, true, "outboxes: [{table: events}]", "--force")
	testkit.Exec(t, url, "CREATE PUBLICATION tidegate FOR TABLE events")
	testkit.Exec(t, url, "CREATE TABLE event_log (id serial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb)")
	want("published, beside a new log", 2, true, "")
}

func TestInitSaysOnceWhatTheOutboxesOfTenantsHaveAlike(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	for _, schema := range []string{"a", "b", "c", "d"} {
		testkit.Exec(t, url, "CREATE SCHEMA "+schema+"; CREATE TABLE "+schema+`.outbox (id serial PRIMARY KEY, aggregate_type text NOT NULL,
			aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb)`)
	}
	testkit.Exec(t, url, "INSERT INTO c.outbox VALUES (1, 'job', '1', 'Moved', '{}'); ALTER TABLE d.outbox RENAME payload TO body")
	outboxes, output := initOver(t, "", "--url", url, "--nats-url", testkit.NATS(t).URL())
	for _, want := range []string{"found a.outbox,", "found 2 more outboxes like a.outbox", "c.outbox  the first start publishes 1 row", "found d.outbox,"} {
		if !strings.Contains(output, want) {
			t.Errorf("%q is missing", want)
		}
	}
	if t.Failed() || len(outboxes) != 4 || strings.Count(output, "Another schema has") != 2 {
		t.Errorf("%d outboxes, and the output:\n%s", len(outboxes), output)
	}
}
