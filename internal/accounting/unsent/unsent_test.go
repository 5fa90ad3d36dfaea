package unsent_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = time.Minute

// The other relay has sent the rows 1 to $n, except the first two, which have failed.
func takenOver(id string, rows int) string {
	return fmt.Sprintf(`DROP TABLE outbox; CREATE TABLE outbox (id %s PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1',
		event_type text DEFAULT 'made', payload jsonb, status text, created_at timestamptz NOT NULL DEFAULT now());
		INSERT INTO outbox (payload, status, created_at) SELECT to_jsonb(n), CASE WHEN n <= 2 THEN 'FAILED' ELSE 'SENT' END, now() - interval '9 days'
		FROM generate_series(1, %d) n; ANALYZE outbox`, id, rows)
}

// large is takenOver for a table of more than 16 MiB. Each of its rows fills a page, and later rows are small.
func large(id string) string {
	const pad = "ALTER TABLE outbox ADD padding char(8030) DEFAULT '', ALTER padding SET STORAGE PLAIN;"
	return strings.Replace(takenOver(id, 2200), "INSERT", pad+"INSERT", 1) + "; ALTER TABLE outbox ALTER padding DROP DEFAULT"
}

var mapped = strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX, order_by: created_at, published: {column: status, pending: NEW, done: SENT}}]", 1)

// counted returns the level of tidegate status, and its unsent rows as "reason rows".
func counted(t *testing.T, s *env.System, bridge *testkit.Process) string {
	t.Helper()
	args := []string{"status", "--json", "--bridge", "127.0.0.1:1"}
	if bridge != nil {
		args[3] = strings.TrimPrefix(bridge.URL(""), "http://")
	}
	_, out := s.Program.Run(t, timeout, testkit.Call{Args: args, Config: s.Config})
	return summary(t, out)
}

// served is counted without the level, as the bridge serves it. It starts no process, so it can be asked often.
func served(t *testing.T, bridge *testkit.Process) string {
	t.Helper()
	_, out := bridge.Get(t, "/status")
	_, rows, _ := strings.Cut(summary(t, out), " ")
	return rows
}

func summary(t *testing.T, out string) string {
	t.Helper()
	var st struct {
		Level  string
		Unsent []slotmonitor.Unsent
	}
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, u := range st.Unsent {
		st.Level += fmt.Sprint(" ", u.Reason, " ", u.Rows)
	}
	return st.Level
}

func awaitCounted(t *testing.T, s *env.System, bridge *testkit.Process, want string) {
	t.Helper()
	_, rows, _ := strings.Cut(want, " ")
	testkit.Eventually(t, timeout, func() bool { return served(t, bridge) == rows && counted(t, s, bridge) == want }, "the status is %q", want)
}

func run(t *testing.T, s *env.System, args ...string) string {
	t.Helper()
	call := testkit.Call{Args: args, Config: s.Config}
	if args[0] == "maintain" {
		call.Env = map[string]string{"TIDEGATE_POSTGRES_URL": s.URL, "TIDEGATE_RETENTION_KEEP": "192h"}
	}
	code, out := s.Program.Run(t, timeout, call)
	if code != 0 {
		t.Fatalf("tidegate %v exits with %d:\n%s", args, code, out)
	}
	return out
}

func TestRequeuedRowsAreCountedUntilTheyArePublished(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: mapped, Setup: takenOver("serial", 3000)})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (status) VALUES ('NEW'), ('NEW'); UPDATE outbox SET status = 'NEW', created_at = now() WHERE id = 1")
	testkit.Exec(t, s.URL, "UPDATE outbox SET status = 'NEW' WHERE id IN (2, 2500)")
	awaitCounted(t, s, bridge, "warn requeued 3")
	if n := bridge.Metric(t, "tidegate_unsent_rows", `reason="requeued"`); n != 3 {
		t.Errorf("the metric counts %v rows, want 3", n)
	}
	env.Stop(t, bridge)
	if got := counted(t, s, nil); !strings.HasSuffix(got, " requeued 3") {
		t.Errorf("without a bridge, the status is %q", got)
	}
	bridge = s.Start(t)
	if out := run(t, s, "maintain"); !strings.Contains(out, "deleted 2997 rows") || !strings.Contains(out, "kept  2 rows: not published") {
		t.Errorf("maintain prints:\n%s", out)
	}
	run(t, s, "recover", "--yes")
	awaitCounted(t, s, bridge, "ok")
	if stored, _ := s.Stored(); stored != 5 {
		t.Errorf("%d messages are stored, want 5", stored)
	}
}

func TestTheAdvisedIndexLetsALargeTableBeCounted(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	plain := large("serial")
	partitioned := strings.Replace(plain, "now());", `now()) PARTITION BY RANGE (id);
		CREATE TABLE "Old part" PARTITION OF outbox FOR VALUES FROM (0) TO (1000); CREATE TABLE rest PARTITION OF outbox DEFAULT;`, 1)
	for name, setup := range map[string]string{"plain": plain, "partitioned": partitioned} {
		t.Run(name, func(t *testing.T) {
			if name == "plain" { // each partition is a plain table too
				testkit.Long(t)
			}
			t.Parallel()
			s := env.New(t, env.Options{Config: mapped, Setup: setup})
			output := func(args ...string) string {
				_, out := s.Program.Run(t, timeout, testkit.Call{Args: args, Config: s.Config})
				return out
			}
			env.Stop(t, s.Start(t))
			testkit.Exec(t, s.URL, "INSERT INTO outbox (status) SELECT 'NEW' FROM generate_series(1, 11000); UPDATE outbox SET status = 'NEW' WHERE id = 500; ANALYZE outbox")
			if out := output("status", "--json", "--bridge", "127.0.0.1:1"); !strings.Contains(out, "doctor prints an index") {
				t.Errorf("status does not say that the count is unknown:\n%s", out)
			}
			for _, create := range regexp.MustCompile(`CREATE INDEX CONCURRENTLY .* WHERE .*\)`).FindAllString(output("doctor"), -1) {
				testkit.Exec(t, s.URL, create)
			}
			if got := counted(t, s, nil); !strings.HasSuffix(got, " requeued 1") {
				t.Errorf("with the index, the status is %q; doctor prints:\n%s", got, output("doctor"))
			}
		})
	}
}

func TestPollingCountsNewRowsWithAnUnknownStatus(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, setup := range map[string]string{
		"with an index": large("serial"), "without": large("uuid DEFAULT gen_random_uuid()"),
	} {
		t.Run(name, func(t *testing.T) {
			if name == "with an index" { // the rows are harder to find without one
				testkit.Long(t)
			}
			t.Parallel()
			s := env.New(t, env.Options{Config: mapped, Setup: setup, Mode: env.Mark})
			s.AcceptTakeover(t)
			bridge := s.Start(t)
			awaitCounted(t, s, bridge, "ok") // the failed rows are older than the takeover
			testkit.Exec(t, s.URL, "INSERT INTO outbox (status) VALUES (NULL), ('QUEUED'), ('NEW')")
			awaitCounted(t, s, bridge, "warn unknown_status 2")
			testkit.Exec(t, s.URL, "INSERT INTO outbox (status) SELECT 'SENT' FROM generate_series(1, 30000); INSERT INTO outbox (status) VALUES (NULL)")
			awaitCounted(t, s, bridge, "warn unknown_status 3") // also those that are no longer among the newest
			testkit.Exec(t, s.URL, "UPDATE outbox SET status = 'NEW' WHERE status IS NULL OR status = 'QUEUED'")
			awaitCounted(t, s, bridge, "ok")
		})
	}
}

func TestNoRowOfAnAttachedPartitionIsPassedOver(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := env.New(t, env.Options{Setup: `DROP TABLE outbox; CREATE TABLE outbox (id bigserial, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1',
		event_type text DEFAULT 'made', payload jsonb, created_at timestamptz NOT NULL DEFAULT now()) PARTITION BY RANGE (created_at)`})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, `CREATE TABLE part (LIKE outbox INCLUDING ALL); INSERT INTO part DEFAULT VALUES;
		ALTER TABLE outbox ATTACH PARTITION part FOR VALUES FROM ('2020-01-01') TO ('2200-01-01'); INSERT INTO outbox DEFAULT VALUES`)
	if testkit.Value[bool](t, s.URL, "SELECT current_setting('server_version_num')::int < 150000") {
		awaitCounted(t, s, bridge, "critical passed_over 2")
		testkit.Eventually(t, timeout, func() bool { return strings.Count(bridge.Log(), `"msg":"streaming"`) == 2 }, "the bridge has reconnected")
	} else {
		awaitCounted(t, s, bridge, "warn attached 1")
	}
	run(t, s, "recover", "--yes")
	testkit.Exec(t, s.URL, "INSERT INTO outbox DEFAULT VALUES")
	s.AwaitAll(t, timeout)
	awaitCounted(t, s, bridge, "ok")
}

func TestRowsFromBeforeTheBoundaryNeedARecordOrAMessage(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const old = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT 'order', '1', 'made', now() - interval '9 days' FROM generate_series(1, 3)"
	for name, c := range map[string]struct{ setup, want string }{
		"the only table of its publication": {"", "deleted 6 rows"},
		"one of two":                        {"CREATE TABLE other (); ALTER PUBLICATION tidegate ADD TABLE other", "deleted 3 rows\n  kept  3 rows: no record shows"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.setup == "" {
				testkit.Long(t) // see TestWhatTheRecordsOfAReleaseWithoutBoundariesProve
			}
			t.Parallel()
			s := env.New(t, env.Options{})
			testkit.Exec(t, s.URL, c.setup)
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, old+";"+old)
			s.AwaitConfirmed(t, timeout)
			env.Stop(t, bridge)
			forgetBoundaries(t, s)
			s.Start(t)
			if out := run(t, s, "maintain"); !strings.Contains(out, c.want) {
				t.Errorf("maintain prints:\n%s", out)
			}
			run(t, s, "recover", "--yes")
			if stored, _ := s.Stored(); stored != 6 {
				t.Errorf("%d messages were stored, want 6", stored)
			}
			run(t, s, "recover", "--yes", "--dismiss")
			if run(t, s, "maintain"); s.Rows(t) != 0 {
				t.Errorf("%d rows are left after they were dismissed", s.Rows(t))
			}
		})
	}
}

// forgetBoundaries leaves the state of a release without boundaries, and lets all but three messages expire.
func forgetBoundaries(t *testing.T, s *env.System) {
	t.Helper()
	bucket, err := s.JS.Stream(t.Context(), "KV_tidegate_parked")
	if err != nil {
		t.Fatal(err)
	}
	record, err := bucket.GetLastMsgForSubject(t.Context(), "$KV.tidegate_parked.answer.app.boundary.*")
	if err == nil {
		_, err = s.JS.PublishMsg(t.Context(), &nats.Msg{Subject: record.Subject, Header: nats.Header{"KV-Operation": {"DEL"}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxMsgs, config.Discard = 3, jetstream.DiscardOld
	if _, err := s.JS.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

func TestRowsThatAWiderFilterSelectsAreKept(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]", 1)})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT type, '1', 'made', now() - interval '9 days' FROM unnest('{order,cart}'::text[]) type")
	s.AwaitConfirmed(t, timeout)
	env.Stop(t, bridge)
	s.Config = strings.Replace(s.Config, "[order]", "[order, cart]", 1)
	s.Start(t)
	run(t, s, "maintain")
	if left := testkit.Value[string](t, s.URL, "SELECT string_agg(aggregate_type, ' ') FROM outbox"); left != "cart" {
		t.Errorf("the rows %q are left, want the one that the slot has filtered out", left)
	}
}

func TestRowOfATransactionThatWasOpenWhenItsOutboxWasAddedIsCounted(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := env.New(t, env.Options{Setup: "CREATE TABLE second (LIKE outbox INCLUDING ALL)"})
	first := s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'made')")
	s.AwaitConfirmed(t, timeout) // an unfinished first start would create the slot again, and wait for the transaction
	env.Stop(t, first)
	tx, err := testkit.Connect(t, s.URL).Begin(t.Context())
	if err == nil {
		_, err = tx.Exec(t.Context(), "INSERT INTO second (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'made')")
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Config = strings.Replace(s.Config, "outboxes: [", "outboxes: [{table: public.second, kind: event, stream: OUTBOX}, ", 1)
	s.Role.Grant(t, s.Config, nil)
	bridge := s.Start(t)
	awaitCounted(t, s, bridge, "ok")
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitCounted(t, s, bridge, "warn added_outbox 1")
}

func TestFailedRowOfAnAttachedPartitionIsCountedWhenItIsRequeued(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: mapped, Setup: takenOver("serial", 3) +
		"; ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING DEFAULTS) PARTITION BY RANGE (created_at)"})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, "ALTER TABLE outbox ATTACH PARTITION old DEFAULT")
	testkit.Eventually(t, timeout, func() bool { return strings.Contains(served(t, bridge), " 2") }, "the failed rows are counted")
	testkit.Eventually(t, timeout, func() bool {
		run(t, s, "recover", "--yes", "--dismiss")
		return counted(t, s, bridge) == "ok"
	}, "they are dismissed")
	testkit.Exec(t, s.URL, "UPDATE outbox SET status = 'NEW' WHERE id = 1")
	awaitCounted(t, s, bridge, "warn requeued 1")
}
