package selfcheck_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = time.Minute

// onlyInserts lets loseSQL work in one transaction.
const onlyInserts = ";CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root)"

// checked is a running bridge whose rounds the test runs, with the bridge's permissions.
type checked struct {
	*env.System
	t       *testing.T
	round   selfcheck.Round
	parking *env.Parking
	bridge  *testkit.Process
}

func start(t *testing.T, setup string, server ...testkit.PGOption) *checked {
	config := strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]\nslot: {verify_interval: 0, snapshot: publish}", 1)
	c := &checked{System: env.New(t, env.Options{Config: config, Setup: setup + onlyInserts, Postgres: server}), t: t}
	c.parking = env.NewParking(t, c.URL, c.NATS)
	c.parking.SetMaxMsgSize(2000)
	c.bridge = c.Start(t)
	src, err := source.New(inprocess.Load(t, c.Config, nil), slog.New(slog.DiscardHandler))
	c.must(err)
	c.round = selfcheck.Round{Source: src, Tally: &tally.Tally{}, Waiting: func(string) error { return nil }}
	c.round.SQL, err = slot.ConnectSQL(t.Context(), src.Slot, "selfcheck")
	c.must(err)
	t.Cleanup(func() { source.CloseSQL(t.Context(), c.round.SQL) })
	c.round.NATS, err = src.DialNATS(t.Context(), publish.Hooks{})
	c.must(err)
	t.Cleanup(c.round.NATS.Close)
	c.exec("SELECT pg_logical_emit_message(true, 'test', '')") // a new slot is confirmed up to its beginning before the first copy ends
	c.AwaitConfirmed(t, timeout)
	c.round.Begin(t.Context(), nil)
	return c
}

func (c *checked) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// verify runs a round, and returns the record.
func (c *checked) verify() records.Verified {
	c.t.Helper()
	c.must(c.round.Run(c.t.Context()))
	c.must(c.round.Failed["public.outbox"])
	record, err := records.Of(c.round.Source, c.round.NATS).ReadVerified(c.t.Context(), "public.outbox")
	c.must(err)
	return record
}

func insertSQL(typ, aggregate string, rows int) string {
	return fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT '%s', '%s', 'Made' FROM generate_series(1, %d);", typ, aggregate, rows)
}

// loseSQL writes rows of the aggregate "lost" that the bridge passes over, because it sees only their inserts.
func loseSQL(rows int) string {
	return insertSQL("hidden", "lost", rows) + "UPDATE outbox SET aggregate_type = 'order' WHERE aggregate_type = 'hidden';"
}

func (c *checked) exec(sql string) { c.t.Helper(); testkit.Exec(c.t, c.URL, sql) }

func (c *checked) lost() []string {
	return testkit.Column[string](c.t, c.URL, "SELECT id::text FROM outbox WHERE aggregate_id = 'lost' ORDER BY id")
}

func (c *checked) wantMissing(record records.Verified, want []string) {
	c.t.Helper()
	got := slices.Sorted(slices.Values(record.Missing.IDs))
	if !slices.Equal(got, want) || len(record.Missing.Ranges) > 0 {
		c.t.Fatalf("the record is %+v, want the missing rows %v", record, want)
	}
}

func (c *checked) stream() jetstream.Stream {
	stream, err := c.JS.Stream(c.t.Context(), env.Stream)
	c.must(err)
	return stream
}

func (c *checked) changeStream(change func(*jetstream.StreamConfig)) {
	config := c.stream().CachedInfo().Config
	change(&config)
	_, err := c.JS.UpdateStream(c.t.Context(), config)
	c.must(err)
}

// commitLate writes rows that are committed only when the next round waits for them, and newer rows that overtake them.
func (c *checked) commitLate(sql string) {
	open := testkit.Connect(c.t, c.URL)
	_, err := open.Exec(c.t.Context(), "BEGIN;"+sql)
	c.must(err)
	c.exec(insertSQL("order", "early", 1))
	others := c.round.Waiting
	c.round.Waiting = func(reason string) error {
		c.round.Waiting = others
		_, err := open.Exec(c.t.Context(), "COMMIT")
		c.must(err)
		return others(reason)
	}
}

func TestExactlyTheLostRowsAreReported(t *testing.T) {
	t.Parallel()
	setups := []string{"", "ALTER TABLE outbox DROP seq"} // the second is verified by created_at
	for seed := range 6 {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			if seed >= len(setups) {
				testkit.Long(t)
			}
			t.Parallel()
			c, random := start(t, setups[seed%len(setups)]), rand.New(rand.NewPCG(uint64(seed), 1))
			c.round.LimitRows(25)
			steps := []func(n int){
				func(n int) { c.exec(insertSQL("order", "a", 3*n)) },
				func(n int) { c.exec(insertSQL("other", "a", n)) },
				func(n int) { c.exec(loseSQL(n)) },
				func(n int) { c.commitLate(loseSQL(n)) },
				func(n int) { c.commitLate(insertSQL("order", "late", n)) },
				func(n int) { c.exec("BEGIN;" + insertSQL("order", "a", n) + "ROLLBACK") },
				func(int) { c.exec("DELETE FROM outbox WHERE aggregate_id <> 'lost'") },
				func(int) { c.exec("UPDATE outbox SET published_at = now()") },
				func(n int) { c.parking.Insert("large", n, 3000); c.parking.Insert("large", n, 1) },
				func(int) { c.JS.Publish(t.Context(), "outbox.of.another", nil) },
			}
			for range 3 {
				for _, step := range random.Perm(len(steps))[:6] {
					steps[step](1 + random.IntN(9))
				}
				c.exec(insertSQL("order", "newest", 1))
				c.wantMissing(c.verify(), c.lost())
			}
			if len(c.lost()) == 0 {
				t.Error("this seed loses no row")
			}
		})
	}
}

func TestEveryPassOfARoundIsCompared(t *testing.T) {
	t.Parallel()
	c := start(t, "ALTER TABLE outbox DROP seq") // the rows of one transaction then tie
	c.round.LimitRows(2)
	for _, sql := range []string{loseSQL(3), insertSQL("order", "a", 2), loseSQL(2), insertSQL("order", "a", 1)} {
		c.exec(sql)
	}
	record := c.verify()
	c.wantMissing(record, c.lost())
	if record.Found != 0 || !record.UpTo.IsZero() {
		t.Errorf("the record is %+v, want no evidence from the last pass", record)
	}

	// A row that is dated ahead must not hide the later ones.
	c.exec("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('other', 'a', 'Made', now() + interval '10 hours')")
	c.verify()
	c.exec(loseSQL(1))
	c.wantMissing(c.verify(), c.lost())
}

func TestRemovedMessagesAndForgottenRowsAreNotMissing(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	wantLapse := func(want string) {
		t.Helper()
		record := c.verify()
		c.wantMissing(record, nil)
		if record.Lapse != want || record.Found != 0 || !record.UpTo.IsZero() {
			t.Fatalf("the record is %+v, want the lapse %s and no evidence", record, want)
		}
	}
	c.parking.Insert("large", 1, 3000)
	c.parking.WantStates("parked 1")
	c.parking.Resolve(parking.Discard, c.parking.Rows())
	c.parking.Resolve(parking.Forget, c.parking.Rows())
	c.parking.WantStates("")
	wantLapse(records.VerifyInDoubt)

	c.exec(insertSQL("order", "b", 1) + insertSQL("order", "superseded", 2))
	c.AwaitConfirmed(t, timeout)
	c.changeStream(func(limits *jetstream.StreamConfig) { limits.MaxMsgsPerSubject = 1 })
	wantLapse(records.VerifyRemoved)

	c.exec(insertSQL("order", "a", 2))
	c.AwaitConfirmed(t, timeout)
	c.changeStream(func(limits *jetstream.StreamConfig) {
		limits.MaxMsgsPerSubject = -1
		limits.MaxAge = 100 * time.Millisecond
	})
	testkit.Eventually(t, timeout, func() bool { return c.stream().CachedInfo().State.Msgs == 0 }, "the messages expire")
	wantLapse(records.VerifyRemoved)

	c.exec(loseSQL(1)) // older removals do not hide it
	c.wantMissing(c.verify(), c.lost())
}

func TestVerificationSaysWhyItCannotRun(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	for _, step := range []struct{ sql, want string }{
		{"ALTER TABLE outbox ENABLE ROW LEVEL SECURITY", records.VerifyNoSelect},
		{"ALTER TABLE outbox DISABLE ROW LEVEL SECURITY, DROP CONSTRAINT outbox_seq_key, SET (fillfactor = 10)", ""},
		{insertSQL("other", strings.Repeat("x", 900), 2100), records.VerifyNoIndex},
		{"CREATE INDEX ON outbox (created_at)", ""},
		{"ALTER TABLE outbox DROP aggregate_type", records.VerifyNoTable},
	} {
		c.exec(step.sql)
		if got := c.verify().Obstacle; got != step.want {
			t.Errorf("after %.80s: the obstacle is %q, want %q", step.sql, got, step.want)
		}
	}
}

func TestAWiderFilterDoesNotTrustTheRecord(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	c.exec(insertSQL("order", "a", 2))
	if record := c.verify(); record.Found != 2 {
		t.Fatalf("the record is %+v, want 2 found rows", record)
	}
	c.exec(insertSQL("other", "a", 1))
	c.round.Source.Outboxes[0].Table.Only = nil
	if record := c.verify(); record.Found != 0 || !record.UpTo.IsZero() || !record.Missing.IsZero() {
		t.Errorf("the record is %+v, want one that begins now", record)
	}
}

func TestMissingRowsAreKeptUntilTheyAreRecovered(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, rows := range map[string]int{"listed": 3, "too many for the list": 2100} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, "ALTER TABLE outbox ALTER created_at SET DEFAULT now() - interval '30 days'")
			c.exec(loseSQL(rows) + insertSQL("order", "a", 5))
			maintainer := map[string]string{"TIDEGATE_POSTGRES_URL": c.URL, "TIDEGATE_RETENTION_KEEP": "192h", "TIDEGATE_SLOT_VERIFY_INTERVAL": "30s"}
			command(t, c.System, maintainer, "maintain") // before the bridge has compared them
			c.verify()
			command(t, c.System, maintainer, "maintain")
			if kept, lost := c.Rows(t), len(c.lost()); kept != rows || lost != rows {
				t.Fatalf("maintain has kept %d rows, %d of them lost; want %d", kept, lost, rows)
			}
			c.must(c.stream().Purge(t.Context())) // now only the record shows them
			command(t, c.System, nil, "recover", "--yes")
			if stored := c.stream().CachedInfo().State.Msgs; stored != uint64(rows) {
				t.Errorf("recover has published %d rows, want %d", stored, rows)
			}
			c.wantMissing(c.verify(), nil)
		})
	}
}

func command(t *testing.T, s *env.System, variables map[string]string, args ...string) string {
	t.Helper()
	code, out := s.Program.Run(t, timeout, testkit.Call{Args: args, Config: s.Config, Env: variables})
	if code != 0 && args[0] != "status" {
		t.Fatalf("tidegate %v exits with %d:\n%s", args, code, out)
	}
	return out
}

func TestRowsWithLongIDsAreComparedButNotKeptInFull(t *testing.T) {
	t.Parallel()
	c := start(t, "ALTER TABLE outbox ALTER id TYPE text, ALTER id SET DEFAULT repeat('a@', 150) || gen_random_uuid()")
	c.exec(insertSQL("order", "a", 3))
	c.parking.Insert("large", 1, 3000)
	c.wantMissing(c.verify(), nil)

	var log strings.Builder
	c.round.Source.Log = slog.New(slog.NewTextHandler(&log, nil))
	c.exec("ALTER TABLE outbox ALTER id SET DEFAULT repeat('a@', 50000) || gen_random_uuid();" + loseSQL(2))
	if missing := c.verify().Missing; len(missing.IDs) > 0 || len(missing.Ranges) != 1 {
		t.Errorf("the missing rows are %.500v, want one range", missing)
	}
	if !strings.Contains(log.String(), "rows=2") || log.Len() > 2000 {
		t.Errorf("the log has %d bytes: %.500s", log.Len(), log.String())
	}
}
