package slot_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Go only compiles an example without an expected output, so these tests run the examples. An example ends its process after an error,
// and otherwise runs until Ctrl-C. So each test starts a copy of itself with exampleEnv set, and that copy only calls the example.
const exampleEnv = "TEST_RUNS_EXAMPLE"

func TestExamplePrintsAndConfirmsAnInsert(t *testing.T) {
	if os.Getenv(exampleEnv) != "" {
		Example()
		return
	}
	url := exampleDatabase(t)
	insertOrders(t, url, 7, 7, "Placed")

	example := startExample(t, url, "")
	awaitConfirmed(t, url, example)
	example.interrupt(t)
	if !strings.Contains(example.output.String(), "insert into outbox: id = 7\n") {
		t.Errorf("the example has printed:\n%s", &example.output)
	}
	wantUnconfirmed(t, url, 0)
}

func TestExampleConfirmsOnlyWhatJetStreamHasStored(t *testing.T) {
	if os.Getenv(exampleEnv) != "" {
		Example_jetStream()
		return
	}
	const rows = 300 // more than the example's queue holds
	url, server := exampleDatabase(t), testkit.NATS(t)
	config := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.*.*"}, MaxMsgs: 1, Discard: jetstream.DiscardNew, Duplicates: time.Hour}
	stream := server.Stream(t, config)

	// The stream takes only the first row of a transaction. The slot must keep both.
	insertOrders(t, url, 1, 2, "Placed")
	startExample(t, url, server.URL()).wantFailure(t, "maximum messages")
	wantUnconfirmed(t, url, 2)

	// With room, the next run stores each row once and in order.
	config.MaxMsgs = -1
	if _, err := server.JetStream(t).UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	insertOrders(t, url, 3, rows, "Placed")
	example := startExample(t, url, server.URL())
	awaitConfirmed(t, url, example)
	example.interrupt(t)
	wantUnconfirmed(t, url, 0)
	if info, err := stream.Info(t.Context()); err != nil || info.State.Msgs != rows {
		t.Fatalf("want %d messages: %+v, %v", rows, info, err)
	}
	for seq := uint64(1); seq <= rows; seq++ {
		m, err := stream.GetMsg(t.Context(), seq)
		if err != nil || m.Subject != "outbox.order.1001" || string(m.Data) != fmt.Sprintf(`{"n": %d}`, seq) {
			t.Fatalf("message %d is %+v, %v", seq, m, err)
		}
	}

	// JetStream acknowledges another event with a used id, but does not store it.
	insertOrders(t, url, 1, 1, "Cancelled")
	startExample(t, url, server.URL()).wantFailure(t, "another event has the id")
	wantUnconfirmed(t, url, 1)
}

// exampleDatabase returns the URL of a database with an outbox, and with the publication and the slot that the examples ask for.
func exampleDatabase(t *testing.T) string {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id bigint, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
		created_at timestamptz DEFAULT '2026-01-01Z')`)
	testkit.Exec(t, url, `CREATE PUBLICATION example FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true)`)
	testkit.Exec(t, url, `SELECT pg_create_logical_replication_slot('example', 'pgoutput')`)
	return url
}

// insertOrders commits the rows with the ids first to last in one transaction, and waits until its WAL is flushed.
func insertOrders(t *testing.T, url string, first, last int, eventType string) {
	t.Helper()
	testkit.Exec(t, url, fmt.Sprintf(`SET synchronous_commit = on;
		INSERT INTO outbox SELECT n, 'order', '1001', '%s', jsonb_build_object('n', n) FROM generate_series(%d, %d) n`, eventType, first, last))
}

// awaitConfirmed waits until the example has confirmed all WAL that is written now.
func awaitConfirmed(t *testing.T, url string, example *runningExample) {
	t.Helper()
	end := testkit.Value[string](t, url, "SELECT pg_current_wal_flush_lsn()::text")
	testkit.Eventually(t, time.Minute, func() bool {
		if example.hasEnded() {
			t.Fatalf("the example has ended: %v\n%s", example.err, &example.output)
		}
		return testkit.Value[bool](t, url, "SELECT confirmed_flush_lsn >= $1::text::pg_lsn FROM pg_replication_slots WHERE slot_name = 'example'", end)
	}, "the slot is confirmed up to %s", end)
}

// wantUnconfirmed checks how many inserts the slot would send to its next reader.
func wantUnconfirmed(t *testing.T, url string, want int) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, url, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'example'")
	}, "the slot is free")
	got := testkit.Value[int](t, url, `SELECT count(*)::int
		FROM pg_logical_slot_peek_binary_changes('example', NULL, NULL, 'proto_version', '1', 'publication_names', 'example')
		WHERE get_byte(data, 0) = ascii('I')`)
	if got != want {
		t.Fatalf("the slot still has %d inserts, want %d", got, want)
	}
}

// runningExample is the process of an example. Read output and err only after it has ended.
type runningExample struct {
	process *os.Process
	ended   chan struct{}
	output  bytes.Buffer
	err     error
}

func startExample(t *testing.T, databaseURL, natsURL string) *runningExample {
	t.Helper()
	e := &runningExample{ended: make(chan struct{})}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), exampleEnv+"=1", "DATABASE_URL="+databaseURL, "NATS_URL="+natsURL)
	cmd.Stdout, cmd.Stderr = &e.output, &e.output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	e.process = cmd.Process
	go func() {
		e.err = cmd.Wait()
		close(e.ended)
	}()
	t.Cleanup(func() { <-e.ended }) // the end of t.Context has killed the process
	return e
}

func (e *runningExample) hasEnded() bool {
	select {
	case <-e.ended:
		return true
	default:
		return false
	}
}

func (e *runningExample) interrupt(t *testing.T) {
	t.Helper()
	e.process.Signal(os.Interrupt)
	testkit.Eventually(t, time.Minute, e.hasEnded, "the example ends after Ctrl-C")
	if e.err != nil {
		t.Fatalf("after Ctrl-C: %v\n%s", e.err, &e.output)
	}
}

func (e *runningExample) wantFailure(t *testing.T, reason string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, e.hasEnded, "the example fails with %q", reason)
	if e.err == nil || !strings.Contains(e.output.String(), reason) {
		t.Fatalf("want a failure with %q: %v\n%s", reason, e.err, &e.output)
	}
}
