package unsent_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const oldRows = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT 'order', '1', 'made', now() - interval '9 days' FROM generate_series(1, %d)"

// keepTwo lets the stream remove all messages but its last two.
func keepTwo(t *testing.T, s *env.System) {
	t.Helper()
	s.AwaitConfirmed(t, timeout)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxMsgs, config.Discard = 2, jetstream.DiscardOld
	if _, err := s.JS.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

func wantOutput(t *testing.T, out string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(out, part) {
			t.Errorf("%q is not in:\n%s", part, out)
		}
	}
}

// A large boundary recognizes a requeued row by its new transaction id, but a rewrite of the table gives every row one. The rows are:
//
//	1          requeued, and counted before the rewrite: recover publishes it
//	2          requeued unseen before the rewrite: it is not published, but must stay
//	3          requeued after the rewrite: recover publishes it
//	101-200    published by the first start. After the rewrite they look like row 2, and stay too
//	3101-3105  sent by the slot, and above the boundary: maintain deletes them
//
// The former relay has sent all others.
func TestARewriteIsNoRequeueAndHidesNone(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const (
		existing                    = 3100 // more than records.MostIDs, so the boundary cannot list them
		copied, inserted, recovered = 100, 5, 2
	)
	s := env.New(t, env.Options{
		Config: strings.Replace(mapped, "order_by: created_at, ", "", 1) + "slot: {snapshot: publish}",
		Setup:  takenOver("serial", existing) + "; UPDATE outbox SET status = 'NEW' WHERE id BETWEEN 101 AND 200",
	})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (status, created_at) SELECT 'NEW', now() - interval '9 days' FROM generate_series(1, $1::int)", inserted)
	keepTwo(t, s)

	requeue := func(id int) { testkit.Exec(t, s.URL, "UPDATE outbox SET status = 'NEW' WHERE id = $1", id) }
	requeue(1)
	awaitCounted(t, s, bridge, "warn requeued 1")
	env.Stop(t, bridge)
	requeue(2) // no bridge sees this before the rewrite
	testkit.Exec(t, s.URL, "ALTER TABLE outbox ALTER event_type TYPE varchar(9)")
	requeue(3)

	bridge = s.Start(t)
	awaitCounted(t, s, bridge, "warn requeued 2") // rows 1 and 3
	wantOutput(t, run(t, s, "explain", "3"), "WAITING", "tidegate recover --yes")
	run(t, s, "recover", "--yes")
	awaitCounted(t, s, bridge, "ok")
	if stored, _ := s.Stored(); stored != copied+inserted+recovered {
		t.Errorf("%d messages were stored, want %d", stored, copied+inserted+recovered)
	}

	wantOutput(t, run(t, s, "explain", "2"), "UNKNOWN", "--dismiss")
	wantOutput(t, run(t, s, "maintain"), "no record shows", "--dismiss")
	if !testkit.Value[bool](t, s.URL, "SELECT EXISTS (SELECT FROM outbox WHERE id = 2)") {
		t.Error("maintain has deleted the row whose requeue the rewrite hides")
	}
	if highest := testkit.Value[int](t, s.URL, "SELECT max(id) FROM outbox"); highest != 200 {
		t.Errorf("the highest id that stays is %d, want 200, the last copied row", highest)
	}
}

func TestANewSlotIsNoProofOfAFirstStart(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, c := range map[string]struct {
		lost          []string
		level, status string
		recover       []string
	}{
		"events are left":  {[]string{"KV_tidegate", "KV_tidegate_parked"}, "warn", "Events may be missing", nil},
		"records are left": {[]string{"KV_tidegate", env.Stream}, "warn", "Events may be missing", nil},
		"nothing is left":  {[]string{"KV_tidegate", "KV_tidegate_parked", env.Stream}, "ok", "5 rows of public.outbox, left out", []string{"--all"}},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "records are left" {
				testkit.Long(t) // package earlier tests that these open a gap too
			}
			t.Parallel()
			s := env.New(t, env.Options{Config: env.Config + "slot: {snapshot: skip}"})
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, fmt.Sprintf(oldRows, 2))
			s.AwaitAll(t, timeout)
			env.Stop(t, bridge)
			testkit.DropSlots(t, s.URL)
			for _, name := range c.lost {
				if err := s.JS.DeleteStream(t.Context(), name); err != nil {
					t.Fatal(err)
				}
			}
			testkit.Exec(t, s.URL, fmt.Sprintf(oldRows, 3))
			bridge = s.Start(t)
			bridge.WaitReady(t, timeout)
			awaitCounted(t, s, bridge, c.level)
			says := func() bool {
				return strings.Contains(run(t, s, "status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")), c.status)
			}
			testkit.Eventually(t, timeout, says, "status says %q", c.status)
			run(t, s, append([]string{"recover", "--yes"}, c.recover...)...)
			testkit.Eventually(t, timeout, func() bool { return !says() }, "status no longer says so")
			if report := s.Compare(t); !report.Clean() {
				t.Error(report)
			}
		})
	}
}

func TestRowsStayWhenTransactionIDsAreUsedAgain(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	s.PG.Backup(t)
	bridge := s.Start(t)
	for range 30 {
		testkit.Exec(t, s.URL, fmt.Sprintf(oldRows, 1))
	}
	keepTwo(t, s)
	env.Stop(t, bridge)
	s.PG.Restore(t)
	testkit.Exec(t, s.URL, fmt.Sprintf(oldRows, 4))
	for range 3 { // the WAL then shows no restore
		testkit.Exec(t, s.URL, "SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()")
	}
	run(t, s, "recover", "--yes")
	s.Start(t)
	wantOutput(t, run(t, s, "maintain"), "kept  4 rows")
}

func TestUnprovenRowsWithAMessageAreProven(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for _, lacking := range []int{3, 2500} { // listed, and described by a bound
		t.Run(fmt.Sprint(lacking), func(t *testing.T) {
			t.Parallel()
			const only = "only: {event_type: made}, "
			s := env.New(t, env.Options{Config: strings.Replace(env.Config, "kind: event", only+"kind: event", 1) + "slot: {snapshot: skip}", Setup: fmt.Sprintf(oldRows, lacking)})
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, fmt.Sprintf(oldRows, 20))
			s.AwaitConfirmed(t, timeout)
			env.Stop(t, bridge)
			s.Config = strings.Replace(s.Config, only, "", 1) // every row becomes unproven
			s.Start(t).WaitLog(t, timeout, "looked for unproven rows")
			keepTwo(t, s)
			wantOutput(t, run(t, s, "maintain"), "deleted 20 rows", fmt.Sprintf("kept  %d rows", lacking))
		})
	}
}
