package incidents_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
	"github.com/tidegate-cdc/tidegate/publish"
)

// newGreen returns a second database for blue's stream. It has a slot, and subscribes to blue's outbox after that.
func newGreen(t *testing.T, blue *env.System, o env.Options) *env.System {
	t.Helper()
	o.NATSURL, o.AdminURL, o.JS, o.Servers = blue.NATS.BridgeURL(), blue.Admin, blue.JS, []*testkit.NATSServer{blue.NATS}
	green := env.New(t, o)
	testkit.Exec(t, green.URL, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	testkit.Exec(t, blue.URL, "CREATE PUBLICATION move FOR TABLE outbox")
	testkit.Exec(t, green.URL, "CREATE SUBSCRIPTION move CONNECTION '"+blue.URL+"' PUBLICATION move")
	url := green.URL
	t.Cleanup(func() { // a database with a subscription cannot be dropped
		ctx := context.WithoutCancel(t.Context())
		conn, err := pgx.Connect(ctx, url)
		if err == nil {
			_, err = conn.Exec(ctx, "DROP SUBSCRIPTION move")
			_ = conn.Close(ctx)
		}
		if err != nil {
			t.Error(err)
		}
	})
	return green
}

func awaitReplicated(t *testing.T, green *env.System, rows int) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool { return green.Rows(t) == rows }, "green has %d rows", rows)
}

// checkpoint returns the source's checkpoint, and where it is stored.
func checkpoint(t *testing.T, s *env.System) (*publish.Checkpoint, *publish.Checkpoints) {
	t.Helper()
	conn, err := publish.Connect(t.Context(), publish.Config{Name: "operator", URL: s.Admin}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	points, err := publish.OpenCheckpoints(t.Context(), conn, 1, jetstream.FileStorage)
	if err != nil {
		t.Fatal(err)
	}
	cp, err := points.Load(t.Context(), env.Source)
	if err != nil {
		t.Fatal(err)
	}
	return cp, points
}

// leaveBlue stops blue's bridge. It backdates the checkpoint, so that accept need not wait a minute, and lets the duplicate window pass.
func leaveBlue(t *testing.T, blue *env.System, bridge *testkit.Process) {
	t.Helper()
	env.Stop(t, bridge)
	cp, points := checkpoint(t, blue)
	cp.WrittenAt = time.Now().Add(-time.Hour)
	if err := points.Save(t.Context(), slotlock.None, cp); err != nil {
		t.Fatal(err)
	}
	testkit.AwaitForgottenIDs(t, blue.JS, env.Stream)
}

func acceptGreen(t *testing.T, green *env.System) string {
	t.Helper()
	code, out := green.Program.Run(t, timeout, testkit.Call{Args: []string{"accept", "--yes"}, Config: green.Config})
	if code != 0 {
		t.Fatalf("accept ended with %d: %s", code, out)
	}
	return out
}

func configureStream(t *testing.T, s *env.System, edit func(*jetstream.StreamConfig)) jetstream.Stream {
	t.Helper()
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	c := stream.CachedInfo().Config
	edit(&c)
	if stream, err = s.JS.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	return stream
}

// insertNumbers inserts rows whose payload is their number.
func insertNumbers(t *testing.T, s *env.System, from, to int) {
	t.Helper()
	testkit.Exec(t, s.URL, fmt.Sprintf(`INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type, payload) OVERRIDING SYSTEM VALUE
		SELECT n, 'boat', 'b' || n %% 7, 'Moved', to_jsonb(n) FROM generate_series(%d, %d) n`, from, to))
}

func requireStored(t *testing.T, s *env.System, want uint64) {
	t.Helper()
	s.AwaitConfirmed(t, timeout)
	if got, _ := s.Stored(); got != want {
		t.Fatalf("%d messages were stored, want %d", got, want)
	}
}

// switchToGreen causes the incident of the guide.
func switchToGreen(s *system) {
	blue, green := s.System, newGreen(s.T, s.System, env.Options{})
	s.AwaitStored(s.T, 300)
	leaveBlue(s.T, blue, s.bridge)
	s.writer.End()
	awaitReplicated(s.T, green, blue.Rows(s.T))
	testkit.Exec(s.T, green.URL, "SELECT setval(pg_get_serial_sequence('outbox', 'seq'), max(seq)) FROM outbox")
	s.System, green.Env = green, blue.Env
	s.env = append(s.env, "DATABASE_URL="+green.URL)
	if err := os.WriteFile(filepath.Join(s.dir, "tidegate.yaml"), []byte(green.Config), 0o600); err != nil {
		s.Fatal(err)
	}
	s.writer, s.bridge = load.Write(s.T, s.URL, 100, 2), s.Launch(s.T)
	s.awaitExit(7)
}

// Green's slot sends 100 published rows, a new one, 100 published ones, and new ones. The bridge is killed at the first new row.
func TestEarlySlotOnGreenStoresNothingTwiceAcrossAKill(t *testing.T) {
	t.Parallel()
	blue := env.New(t, env.Options{})
	bridge, green := blue.Start(t), newGreen(t, blue, env.Options{})
	insertNumbers(t, blue, 1, 100)
	awaitReplicated(t, green, 100)
	testkit.Exec(t, green.URL, `INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type) OVERRIDING SYSTEM VALUE VALUES (0, 'pier', 'p', 'Built')`)
	insertNumbers(t, blue, 101, 200)
	requireStored(t, blue, 200)
	leaveBlue(t, blue, bridge)
	insertNumbers(t, blue, 201, 210) // blue never publishes these
	awaitReplicated(t, green, 211)
	insertNumbers(t, green, 211, 220)
	hundredth := testkit.Value[string](t, green.URL, `SELECT lsn::text FROM pg_logical_slot_peek_binary_changes('tidegate', NULL, NULL,
		'proto_version', '1', 'publication_names', 'tidegate') WHERE chr(get_byte(data, 0)) = 'I' OFFSET 99 LIMIT 1`)

	acceptGreen(t, green)
	configureStream(t, green, func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = 200, jetstream.DiscardNew })
	bridge = green.Start(t)
	testkit.Eventually(t, timeout, func() bool {
		return testkit.Value[bool](t, green.URL, "SELECT confirmed_flush_lsn > $1::pg_lsn FROM pg_replication_slots", hundredth)
	}, "the first 100 rows are skipped and confirmed")
	bridge.Kill(t)
	configureStream(t, green, func(c *jetstream.StreamConfig) { c.MaxMsgs = -1 })
	green.Start(t)
	requireStored(t, green, 221)
	if r := green.Compare(t); r.Missing+r.Extra+r.Duplicate+r.OutOfOrder != 0 {
		t.Error(r)
	}
	if cp, _ := checkpoint(t, green); cp.Overlaps {
		t.Error("the bridge has caught up, but the next session would compare rows with those of blue again")
	}
}

// recurringIDs returns the options for an outbox in which only its content identifies a row.
func recurringIDs() env.Options {
	o := env.Options{Setup: `DROP TABLE outbox CASCADE; CREATE TABLE outbox (seq bigint,
		aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb, created_at timestamptz)`}
	o.Config = strings.Replace(env.Config, "kind: event", "kind: event, columns: {id: seq}", 1)
	return o
}

func TestRowOnGreenThatReusesAnIDIsPublished(t *testing.T) {
	t.Parallel()
	o := recurringIDs()
	blue := env.New(t, o)
	bridge, green := blue.Start(t), newGreen(t, blue, o)
	insertNumbers(t, blue, 1, 20)
	requireStored(t, blue, 20)
	leaveBlue(t, blue, bridge)
	awaitReplicated(t, green, 20)
	testkit.Exec(t, green.URL, `INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type, payload)
		SELECT seq, aggregate_type, aggregate_id, event_type, '"new"' FROM outbox WHERE seq <= 5`)

	acceptGreen(t, green)
	green.Start(t)
	requireStored(t, green, 25)
}

// If such a row were parked, a retry would store it again. Later rows of its aggregate would wait for it.
func TestPublishedRowOnGreenIsSkippedAfterALimitWasLowered(t *testing.T) {
	t.Parallel()
	testkit.Long(t)
	o := recurringIDs()
	blue := env.New(t, o)
	bridge, green := blue.Start(t), newGreen(t, blue, o)
	testkit.Exec(t, blue.URL, `INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type, payload)
		VALUES (1, 'boat', 'b1', 'Moved', to_jsonb(repeat('x', 2000))), (2, 'boat', 'b2', 'Moved', to_jsonb(repeat('x', 200000)))`)
	requireStored(t, blue, 2)
	leaveBlue(t, blue, bridge)
	awaitReplicated(t, green, 2)
	insertNumbers(t, green, 8, 9) // of the same two aggregates

	acceptGreen(t, green)
	configureStream(t, green, func(c *jetstream.StreamConfig) { c.MaxMsgSize = 1000 })
	green.Start(t)
	requireStored(t, green, 4)
}

func TestSwitchToGreenLeavesTheNewestEventOfEachSubject(t *testing.T) {
	t.Parallel()
	blue := env.New(t, env.Options{})
	bridge, green := blue.Start(t), newGreen(t, blue, env.Options{})
	stream := configureStream(t, blue, func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 1 })
	insertNumbers(t, blue, 1, 21)
	requireStored(t, blue, 21)
	leaveBlue(t, blue, bridge)
	awaitReplicated(t, green, 21)

	if out := acceptGreen(t, green); !strings.Contains(out, "no row is skipped") || !strings.Contains(out, "stored twice") {
		t.Errorf("accept does not announce duplicates:\n%s", out)
	}
	green.Start(t)
	green.AwaitConfirmed(t, timeout)
	info, err := stream.Info(t.Context(), jetstream.WithSubjectFilter(">"))
	if err != nil || len(info.State.Subjects) == 0 {
		t.Fatal(info, err)
	}
	for subject := range info.State.Subjects {
		m, err := stream.GetLastMsgForSubject(t.Context(), subject)
		if err != nil {
			t.Fatal(err)
		}
		if n, _ := strconv.Atoi(string(m.Data)); n <= 14 {
			t.Errorf("%s ends with event %s, which is not the last of its aggregate", subject, m.Data)
		}
	}
}
