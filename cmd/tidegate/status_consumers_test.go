package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestStatusNamesConsumersInTrouble(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			url := testkit.Postgres(t).PlainDatabase(t)
			if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
				t.Fatal(err)
			}
			server := testkit.NATS(t)
			addTroubledInboxes(t, url, server.JetStream(t))
			text := fmt.Sprintf("source: {name: shown, kind: %s}\npostgres: {url: %q}\nnats: {url: %q}\n", kind, url, server.URL())
			file := filepath.Join(t.TempDir(), "tidegate.yaml")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			bridge := testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: text})
			bridge.WaitReady(t, time.Minute)
			checkStatusOfInboxes(t, "status", "--config", file, "--bridge", strings.TrimPrefix(bridge.URL(""), "http://"))
		})
	}
}

// addTroubledInboxes creates four inboxes that have lost an event and parked another.
func addTroubledInboxes(t *testing.T, url string, js jetstream.JetStream) {
	t.Helper()
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := js.Publish(t.Context(), "outbox.order.1", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := stream.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, inbox.Schema)
	testkit.Exec(t, url, `INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects)
		SELECT 'billing' || n, $1, 1, 1, '' FROM generate_series(1, 4) n`, "OUTBOX@"+stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano))
	testkit.Exec(t, url, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
		SELECT consumer, 'a', 'id', 's', '{}', 'a secret' FROM tidegate_inbox.reader`)
}

func checkStatusOfInboxes(t *testing.T, args ...string) {
	t.Helper()
	var text string
	testkit.Eventually(t, time.Minute, func() bool {
		var code int
		text, code = runCommand(args...)
		return code == exitcode.OK && strings.Contains(text, "4 of 4 in trouble")
	}, "status counts the consumers, and keeps its exit code")
	t.Log(text)
	for _, want := range []string{"CRITICAL  Consumer billing1: ", "Next: tidegate consumers"} {
		if !strings.Contains(text, want) {
			t.Errorf("status lacks %q", want)
		}
	}
	text, _ = runCommand(append(args, "--json")...)
	var got struct {
		Level     string
		Consumers struct{ Level string }
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if got.Level != "ok" || got.Consumers.Level != "critical" {
		t.Errorf("levels are %+v, want ok and critical", got)
	}
	if strings.Contains(text, "a secret") || strings.Contains(text, "billing4") {
		t.Errorf("status has a handler's error, or more than three consumers: %s", text)
	}
}
