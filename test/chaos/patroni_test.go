package chaos_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// patroniSeeds is how many of the seeds run with Patroni, whose histories take minutes.
const patroniSeeds = 2

func TestOneProcessLivesThroughPatroni(t *testing.T) {
	testkit.Long(t)
	modes := map[string]string{
		"async": "synchronous_mode: false", "sync": "synchronous_mode: true", "strict": "synchronous_mode: true, synchronous_mode_strict: true",
	}
	part := testkit.PartOf(t)
	for n := range min(setting(t, "SEEDS"), patroniSeeds) {
		seed := setting(t, "SEED") + n
		for _, kind := range []string{"wal", "poll"} {
			for _, replication := range slices.Sorted(maps.Keys(modes)) {
				part.Run(fmt.Sprintf("patroni-%s-%s-%d", replication, kind, seed), func(t *testing.T) {
					t.Parallel()
					c := &cluster{t: t, polls: kind == "poll", synchronous: replication != "async", strict: replication == "strict", seed: seed}
					c.start(kind, modes[replication])
					c.suffer()
				})
			}
		}
	}
}

// cluster is a Patroni cluster with one bridge that nothing restarts.
type cluster struct {
	*env.System
	t                  *testing.T
	polls, synchronous bool
	strict             bool
	seed               uint64
	leader, replica    *testkit.PatroniMember
	bridge             *testkit.Process
	writer             *load.Writer
}

// start follows docs/high-availability.md.
func (c *cluster) start(kind, settings string) {
	t := c.t
	p, nats := testkit.StartPatroni(t, settings), testkit.NATS(t)
	c.leader, c.replica = p.Members[0], p.Members[1]
	if c.synchronous {
		c.replica.Await(t, "/synchronous")
	}
	c.System = &env.System{URL: p.URL("postgres", "postgres"), JS: nats.JetStream(t), Table: audit.Outbox(env.Source), Program: testkit.Binary(t)}
	c.Config = testkit.ConfigText(t, fmt.Sprintf(config, kind, 1, "{table: public.outbox}"), map[string]string{"PG": p.URL("tidegate", "postgres"), "NATS": nats.URL()})
	c.command("migrate", "up", "--url", c.URL)
	leastprivilege.RunScript(t, c.URL, c.command("init", "--sql", "--role", "tidegate"))
	c.bridge = c.Launch(t)
	c.bridge.WaitReady(t, patience)
	if !c.polls {
		c.bridge.WaitLog(t, patience, "initial copy complete")
		if out := c.command("doctor"); !strings.Contains(out, "patronictl edit-config -s slots.tidegate.type=logical") {
			t.Errorf("doctor does not say what Patroni needs:\n%s", out)
		}
		c.leader.Request(t, http.MethodPatch, "/config", `{"slots": {"tidegate": {"type": "logical", "database": "postgres", "plugin": "pgoutput"}}}`)
	}
	c.writer = load.Write(t, c.URL, 20, c.seed)
	c.settle("the start")
	if out := c.command("doctor"); strings.Contains(out, "pg_drop_replication_slot") || strings.Contains(out, "slots.tidegate") {
		t.Errorf("doctor objects to the documented settings:\n%s", out)
	}
}

func (c *cluster) command(args ...string) string {
	code, out := c.Program.Run(c.t, patience, testkit.Call{Args: args, Config: c.Config})
	if code != 0 {
		c.t.Fatalf("%s ends with %d:\n%s", args, code, out)
	}
	return out
}

func (c *cluster) suffer() {
	t := c.t
	events := []struct {
		name string
		do   func()
	}{
		{"a restart of the leader", func() { c.leader.Request(t, http.MethodPost, "/restart", "{}") }},
		{"a crash of the replica", c.loseReplica},
		{"a switchover", c.switchOver},
		{"a second switchover", c.switchOver},
		{"a failover", c.failOver},
	}
	for _, i := range rand.New(rand.NewPCG(c.seed, 0)).Perm(len(events)) {
		t.Log(events[i].name)
		events[i].do()
		c.settle(events[i].name)
	}
	c.writer.End()
	var report *audit.Report
	testkit.Drained(patience, func() int { report = c.Compare(t); return report.Missing })
	if t.Log(report); !report.Clean() {
		t.Errorf("rows and events differ; repeat it with make chaos ONLY=patroni SEED=%d SEEDS=1", c.seed)
	}
	env.Stop(t, c.bridge)
}

// loseReplica keeps the replica down until the leader no longer waits for it by name.
func (c *cluster) loseReplica() {
	c.replica.Signal(c.t, syscall.SIGSTOP)
	c.replica.Crash()
	c.await("the leader gives up its replica", func() bool {
		return c.holds(c.leader, "current_setting('synchronous_standby_names') IN ('', '*') AND NOT EXISTS (SELECT FROM pg_stat_replication WHERE usename = 'replicator' OR sync_state = 'sync')")
	})
	c.replica.Signal(c.t, syscall.SIGCONT)
}

func (c *cluster) switchOver() {
	c.leader.Request(c.t, http.MethodPost, "/switchover", fmt.Sprintf(`{"leader": %q, "candidate": %q}`, c.leader.Name, c.replica.Name))
	c.leader, c.replica = c.replica, c.leader
}

// failOver crashes the leader. An asynchronous replica gets all commits first: the guarantees exclude a failover that loses some.
func (c *cluster) failOver() {
	if !c.synchronous {
		c.writer.End()
		end := testkit.Value[string](c.t, c.URL, "SELECT pg_current_wal_insert_lsn()::text")
		c.await("the replica has every commit", func() bool { return c.holds(c.replica, "pg_last_wal_receive_lsn() >= '"+end+"'") })
		defer func() { c.writer = load.Write(c.t, c.URL, 20, c.seed) }()
	}
	c.leader.Crash()
	c.leader, c.replica = c.replica, c.leader
	if c.strict && !c.polls {
		c.awaitSlotPassesClone()
	}
}

// awaitSlotPassesClone waits until the slot needs no WAL from before the replica was cloned. If Patroni keeps restarting the replica
// for lack of that WAL, it follows docs/high-availability.md.
func (c *cluster) awaitSlotPassesClone() {
	copies := func() int { return strings.Count(c.replica.Log(), "Copying logical slots") }
	earlier := copies()
	c.awaitStreaming("a failover")
	cloned := testkit.Value[string](c.t, c.URL, "SELECT pg_current_wal_lsn()::text")
	hasPassed := func() bool {
		return c.holds(c.leader, "EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'tidegate' AND restart_lsn > '"+cloned+"')")
	}

	c.await("the slot passes the clone, or the replica keeps restarting", func() bool { return hasPassed() || copies() > earlier+3 })
	if hasPassed() {
		return
	}

	c.t.Log("the replica keeps restarting, and gets the tag nofailover")
	c.replica.SetTags(c.t, "nofailover: true")
	c.await("the slot passes the clone", hasPassed)
	c.replica.SetTags(c.t, "")
}

func (c *cluster) awaitStreaming(after string) {
	c.leader.Await(c.t, "/primary")
	c.await("the replica streams after "+after, func() bool {
		return c.holds(c.leader, "EXISTS (SELECT FROM pg_stat_replication WHERE usename = 'replicator' AND state = 'streaming' AND replay_lsn IS NOT NULL)")
	})
}

// settle waits until the cluster is ready for the next event, and the bridge publishes.
func (c *cluster) settle(after string) {
	c.awaitStreaming(after)
	if !c.polls {
		now := testkit.Value[string](c.t, c.URL, "SELECT pg_current_wal_lsn()::text")
		c.await("the copy of the slot advances after "+after, func() bool {
			return c.holds(c.replica, "EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = 'tidegate' AND confirmed_flush_lsn > '"+now+"')")
		})
	}
	if c.replica.Await(c.t, "/replica"); c.synchronous {
		c.replica.Await(c.t, "/synchronous")
	}
	before, _ := c.Stored()
	c.await("the bridge publishes after "+after, func() bool { stored, _ := c.Stored(); return stored > before })
}

func (c *cluster) await(what string, condition func() bool) {
	c.t.Helper()
	testkit.Eventually(c.t, patience, func() bool {
		if !c.bridge.Running() {
			c.t.Fatalf("the bridge has ended before %s", what)
		}
		return condition()
	}, "%s", what)
}

// holds reports whether a member answers, and an SQL condition is true there.
func (c *cluster) holds(m *testkit.PatroniMember, condition string) (is bool) {
	conn, err := pgx.Connect(c.t.Context(), m.URL("postgres"))
	if err != nil {
		return false
	}
	defer conn.Close(c.t.Context())
	return conn.QueryRow(c.t.Context(), "SELECT "+condition).Scan(&is) == nil && is
}
