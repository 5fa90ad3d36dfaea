package repair_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const someRows = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 7, 'made', '{}' FROM generate_series(1, $1) n"

// wipe stops the bridge, and removes everything from NATS.
func wipe(t *testing.T, s *env.System, bridge *testkit.Process) {
	t.Helper()
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)
	for _, name := range []string{env.Stream, "KV_tidegate", "KV_tidegate_parked"} {
		if err := s.JS.DeleteStream(t.Context(), name); err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			t.Fatal(err)
		}
	}
}

func wantText(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("the output lacks %q:\n%s", text, out)
		}
	}
}

func TestPollerThatFindsItsMarksAndAnEmptyNATSOpensAGap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags  []string
		stored uint64
	}{"published": {nil, 5005}, "dismissed": {[]string{"--dismiss"}, 5}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: env.Mark})
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, someRows, 5000)
			wipe(t, s, bridge)
			s.Start(t).WaitLog(t, time.Minute, "a gap is open")
			testkit.Exec(t, s.URL, someRows, 5)
			s.AwaitConfirmed(t, time.Minute)
			run(t, s, 0, append([]string{"recover", "--yes"}, c.flags...)...)
			run(t, s, 0, "verify")
			wantText(t, run(t, s, 0, "recover", "--yes"), "No incident")
			if stored(s) != c.stored {
				t.Errorf("%d messages are stored, want %d", stored(s), c.stored)
			}
		})
	}
}

func TestMarksInAnotherTableAreATakeover(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark, Setup: "ALTER TABLE outbox RENAME TO ours; CREATE TABLE outbox (LIKE ours INCLUDING ALL)"})
	testkit.Exec(t, s.URL, someRows, 20)
	testkit.Exec(t, s.URL, "UPDATE outbox SET published_at = now()")
	wantText(t, run(t, s, 2, "run"), "tidegate accept --yes", "tidegate recover --yes")
	wantText(t, run(t, s, 3, "doctor"), "tidegate accept --yes", "tidegate recover --yes")
	s.AcceptTakeover(t)
	s.Start(t)
	wantText(t, run(t, s, 0, "recover", "--yes"), "No incident", "20 rows of public.outbox that were marked as done before the first start")
	run(t, s, 0, "verify")
	record, err := s.JS.Stream(t.Context(), "KV_tidegate_parked")
	if err == nil { // 0.3.0 has recorded no takeover for such a table
		var last *jetstream.RawStreamMsg
		if last, err = record.GetLastMsgForSubject(t.Context(), "$KV.tidegate_parked.answer.app.takeover.*"); err == nil {
			_, err = s.JS.PublishMsg(t.Context(), &nats.Msg{Subject: last.Subject, Header: nats.Header{"KV-Operation": {"DEL"}}})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if wantText(t, run(t, s, 0, "recover", "--yes"), "No incident", "not examined: 20 rows"); stored(s) != 0 {
		t.Errorf("%d rows of another relay were published", stored(s))
	}
}

func TestRecoverRestoresAWipedNATSAlsoAfterAccept(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Postgres: []testkit.PGOption{testkit.Conf("log_statement", "all")}})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, someRows, 6000)
	wipe(t, s, bridge)
	wantText(t, run(t, s, 2, "run"), "tidegate recover")
	run(t, s, 0, "accept", "--yes")
	s.Start(t)
	testkit.Exec(t, s.URL, someRows, 5)
	before := len(s.PG.Log())
	wantText(t, run(t, s, 0, "recover", "--yes"), "Published 6000 rows")
	if statements := strings.Count(s.PG.Log()[before:], "LOG:"); statements > 3000 {
		t.Errorf("%d statements were sent for 6000 rows", statements)
	}
	wantEachRowOnce(t, s)
}

func TestRecoverCountsNoRefusedRowAsPublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const large = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'large', 'made', to_jsonb(repeat('x', 9000)))"
	t.Run("parked", func(t *testing.T) {
		t.Parallel()
		s := env.New(t, env.Options{NATS: []testkit.NATSOption{testkit.NATSMaxPayload(8192)}})
		bridge := s.Start(t)
		bridge.WaitLog(t, time.Minute, "initial copy complete")
		env.Stop(t, bridge)
		testkit.DropSlots(t, s.URL)
		testkit.Exec(t, s.URL, large)
		testkit.Exec(t, s.URL, someRows, 1)
		wantText(t, run(t, s, 0, "recover", "--yes"), "Published 1 row ", "1 parked")
	})
	t.Run("the gap stays open", func(t *testing.T) {
		t.Parallel()
		s := env.New(t, env.Options{Mode: env.Mark})
		bridge := s.Start(t)
		testkit.Exec(t, s.URL, large)
		s.AwaitConfirmed(t, time.Minute)
		env.Stop(t, bridge)
		if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
			t.Fatal(err)
		}
		s.NATS.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Retention: jetstream.WorkQueuePolicy, MaxMsgSize: 4096})
		wantText(t, run(t, s, 3, "recover", "--yes"), "the gap stays open", "mirrors")
	})
}
