package versions_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/router"
)

// cutsSubjects matches the versions of nats-server that cut a subject at its last @.
var cutsSubjects = regexp.MustCompile(`^2\.(9\.\d+|10\.(1?\d|2[0-7])|11\.[01])$`)

// printableIDs returns aggregate ids that have each printable ASCII character alone, at either end, in the middle and repeated.
func printableIDs() (ids []string) {
	for c := ' '; c <= '~'; c++ {
		for _, form := range []string{"_", "_a", "a_", "a_example.com", "a__b_c"} {
			ids = append(ids, strings.ReplaceAll(form, "_", string(c)))
		}
	}
	return ids
}

func insertPrintable(t *testing.T, s *env.System) {
	t.Helper()
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'user', id, 'changed', '{}' FROM unnest($1::text[]) id`, printableIDs())
}

// onCluster returns a system whose bridge is connected to a server that does not hold the stream, and a client of that server.
// The system's own client is connected to the stream's server, so that it sees what is stored.
func onCluster(t *testing.T, mode env.Mode) (*env.System, jetstream.JetStream) {
	t.Helper()
	cluster := testkit.StartNATSCluster(t, leastprivilege.NATS(t, mode.Configure(env.Config)))
	js := cluster.JetStream(t)
	testkit.Eventually(t, timeout, func() bool {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: 2 * time.Second})
		return err == nil
	}, "the stream is created")
	leader := cluster.Leader(t, js, env.Stream)
	near := cluster.Servers[leader]
	far := cluster.Servers[(leader+1)%len(cluster.Servers)]
	s := env.New(t, env.Options{Mode: mode, NATSURL: far.BridgeURL(), AdminURL: far.URL(), JS: near.JetStream(t), Servers: cluster.Servers[:]})
	return s, far.JetStream(t)
}

func TestEveryAggregateIDCrossesACluster(t *testing.T) {
	testkit.Long(t)
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s, far := onCluster(t, mode)
			p := s.Start(t)
			insertPrintable(t, s)
			s.AwaitAll(t, timeout)
			wantApplied(t, s.URL, far, s.JS)

			insertPrintable(t, s)
			testkit.Eventually(t, timeout, func() bool {
				stored, _ := s.Stored()
				return int(stored) > len(printableIDs())
			}, "a further row is stored")
			p.Kill(t)
			insertPrintable(t, s)
			p = s.Start(t)
			wantClean(t, s)

			succeed(t, s, "verify", "--all")
			succeed(t, s, "recover")
			for id, subject := range map[string]string{"a@example.com": "outbox.user.a@example%2Ecom", "a@": "outbox.user.a@"} {
				row := testkit.Value[string](t, s.URL, "SELECT id::text FROM outbox WHERE aggregate_id = $1 LIMIT 1", id)
				wantText(t, succeed(t, s, "explain", row), subject)
			}
			testkit.Exec(t, s.URL, "GRANT USAGE ON SCHEMA tidegate_inbox TO PUBLIC; GRANT SELECT ON ALL TABLES IN SCHEMA tidegate_inbox TO PUBLIC")
			report := succeed(t, s, "consumers", "--json")
			wantText(t, report, fmt.Sprintf(`"behind": %d,`, 2*len(printableIDs())))
			wantText(t, report, `"behind_at_most": false`)
			_, findings := s.Program.Run(t, timeout, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.Config})
			if got, want := strings.Contains(findings, "contains @"), cutsSubjects.MatchString(far.Conn().ConnectedServerVersion()); got != want {
				t.Errorf("doctor warns about @: got %t, want %t:\n%s", got, want, findings)
			}
			testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('user', 'b@example.com', 'changed', '{}')")
			s.AwaitAll(t, timeout)
			_, findings = s.Program.Run(t, timeout, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.Config})
			if got, want := strings.Contains(findings, "as that of a sampled row does"), cutsSubjects.MatchString(far.Conn().ConnectedServerVersion()); got != want {
				t.Errorf("doctor fails for a row with @: got %t, want %t:\n%s", got, want, findings)
			}

			wantApplied(t, s.URL, far, s.JS)
			env.Stop(t, p)
			wantRemoved(t, s)
		})
	}
}

func TestEveryAggregateIDCrossesALeafNode(t *testing.T) {
	testkit.Long(t)
	hosted := testkit.StartHostedNATS(t)
	hub := hosted.Hub.JetStream(t)
	if _, err := hub.CreateStream(t.Context(), jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	for _, id := range printableIDs() {
		if _, err := hub.Publish(t.Context(), string(router.AppendToken([]byte("outbox.user."), []byte(id))), nil); err != nil {
			t.Fatal(err)
		}
	}
	wantApplied(t, testkit.SharedPostgres(t).PlainDatabase(t), hosted.JetStream(t), hub)
}

// succeed runs a command, which must end with 0, and returns its output.
func succeed(t *testing.T, s *env.System, args ...string) string {
	t.Helper()
	code, out := s.Program.Run(t, timeout, testkit.Call{Args: args, Config: s.Config})
	if code != 0 {
		t.Fatalf("%s ended with %d:\n%s", args, code, out)
	}
	return out
}

func wantText(t *testing.T, out, want string) {
	t.Helper()
	if !strings.Contains(out, want) {
		t.Errorf("%s is missing in:\n%s", want, out)
	}
}

// wantApplied runs an inbox through far until it has caught up. It must have applied each message once, with the subject that near reports.
func wantApplied(t *testing.T, url string, far, near jetstream.JetStream) {
	t.Helper()
	stored, err := audit.Messages(t.Context(), near, env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, inbox.Schema)
	testkit.Exec(t, url, "CREATE TABLE IF NOT EXISTS applied (subject text)")
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	store := inbox.Pgx(pool, func(ctx context.Context, tx pgx.Tx, e *inbox.Event) error {
		_, err := tx.Exec(ctx, "INSERT INTO applied VALUES ($1)", e.Subject)
		return err
	})
	consumer, err := inbox.New(far, store, inbox.Config{Name: "ledger", Stream: env.Stream, Workers: 2, Logger: slog.New(slog.NewTextHandler(t.Output(), nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		if err := consumer.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	testkit.Drain(t, timeout, func() int { return len(stored) - testkit.Value[int](t, url, "SELECT count(*) FROM applied") }, "the inbox applies all events")
	var want []string
	for _, m := range stored {
		want = append(want, m.Subject)
	}
	slices.Sort(want)
	if got := testkit.Value[[]string](t, url, `SELECT array_agg(subject ORDER BY subject COLLATE "C") FROM applied`); !slices.Equal(got, want) {
		t.Errorf("the inbox has applied the subjects %q, want %q", got, want)
	}
}

// wantRemoved runs remove as an administrator of both servers.
func wantRemoved(t *testing.T, s *env.System) {
	t.Helper()
	s.Config = testkit.ConfigText(t, s.Mode.Configure(env.Config), map[string]string{"PG": s.URL, "NATS": s.Admin})
	succeed(t, s, "remove", "--yes", "--force", env.Source, "--stream", env.Stream)
	if _, err := s.JS.Stream(t.Context(), env.Stream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		t.Errorf("looking up the removed stream: got %v", err)
	}
	if slots := testkit.Value[int](t, s.URL, "SELECT count(*) FROM pg_replication_slots"); slots != 0 {
		t.Errorf("%d slots are left", slots)
	}
}
