package faults_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// followWithin is how soon everything must work again after an address has moved to the new primary.
const followWithin = 30 * time.Second

// switchoverFaults are switchovers after which the database's address still leads to the former primary for a while.
func switchoverFaults() []fault {
	one, retired := &switchover{}, &switchover{}
	two, pooled := &switchover{two: true}, &switchover{pooled: true}
	onlyPolling := map[env.Mode]string{env.Slot: "one bridge reads a slot"}
	return []fault{
		{
			name: "switchover, address follows late", description: "the primary becomes a standby, and the bridge's address leads there during the outage",
			short: 1, oneRound: true, setUp: one.setUp, inject: one.inject,
		},
		{
			name: "switchover, two pollers", description: "the same, but the address of a second bridge leads to the new primary at once",
			except: onlyPolling, short: 1, oneRound: true, setUp: two.setUp, inject: two.inject,
		},
		{
			name: "switchover behind PgBouncer", description: "one bridge polls through PgBouncer, whose address for the server follows late",
			except: map[env.Mode]string{env.Slot: "PgBouncer passes no replication"}, oneRound: true, setUp: pooled.setUp, inject: pooled.inject,
		},
		{
			name: "switchover, former primary read-only", description: "the former primary keeps running with default_transaction_read_only, and the address moves later",
			except: map[env.Mode]string{env.Slot: "a slot's bridge follows only when its connection ends"},
			short:  1, oneRound: true, setUp: retired.setUp, inject: retired.retire,
		},
	}
}

// switchover holds the servers and addresses of the fault.
type switchover struct {
	// two adds a second bridge, whose address is early.
	two bool
	// pooled puts PgBouncer between the bridge and the late address.
	pooled      bool
	next        *testkit.PG
	late, early *testkit.Proxy
}

func addressOf(pg *testkit.PG) string { return fmt.Sprint("127.0.0.1:", pg.Port()) }

func (s *switchover) setUp(t *testing.T, o *env.Options) func(*testRun) {
	var earlyURL string
	o.Through = func(pg, nats string) (string, string) {
		var lateURL string
		s.late, lateURL = testkit.ProxyURL(t, pg)
		s.early, earlyURL = testkit.ProxyURL(t, pg)
		if s.pooled {
			lateURL = testkit.PgBouncer(t, lateURL, "server_lifetime = 2", "server_login_retry = 1", "default_pool_size = 10")
		}
		return lateURL, nats
	}
	return func(tr *testRun) {
		former := tr.PG
		t.Cleanup(func() { former.Stop(t, testkit.Immediate) }) // it could not drop the database
		s.next = tr.AddStandby(tr)
		tr.bridge = tr.Start(tr)
		if s.two {
			tr.Env = map[string]string{"TIDEGATE_POSTGRES_URL": earlyURL}
			tr.standby = tr.Start(tr)
			tr.Env = nil
		}
	}
}

func (s *switchover) inject(tr *testRun) {
	tr.PG.SwitchOver(tr, s.next)
	tr.PG = s.next
	s.early.SetTarget(addressOf(s.next))
	testkit.Eventually(tr, patience, func() bool {
		_, body := tr.bridge.Get(tr, "/readyz")
		return !tr.bridge.IsReady() && strings.Contains(body, "is a standby")
	}, "the bridge is not ready, and names the standby")
	if s.two {
		tr.AwaitStored(tr, 50) // the other bridge does not wait for this one
	} else {
		tr.waitOutage()
		wantStandbyNamed(tr)
	}
	s.follow(tr)
}

// retire leaves the bridge's connections open on a former primary that is no standby.
func (s *switchover) retire(tr *testRun) {
	former := tr.PG
	tr.writer.End()
	tr.AwaitConfirmed(tr, patience)
	end := testkit.Value[string](tr, tr.URL, "SELECT pg_current_wal_lsn()::text")
	testkit.Eventually(tr, patience, func() bool {
		return testkit.Value[bool](tr, s.next.URL("postgres"), "SELECT pg_last_wal_replay_lsn() >= $1::pg_lsn", end)
	}, "the standby has everything")
	former.Set(tr, "default_transaction_read_only", "on")
	testkit.Exec(tr, former.URL("postgres"), "SELECT pg_reload_conf()")
	s.next.Promote(tr)
	tr.PG = s.next
	tr.URL = strings.Replace(tr.URL, addressOf(former)+",", "", 1)
	tr.writer = load.Write(tr, tr.URL, defaultRate, tr.random.Uint64())
	tr.wait(tr.outage)
	s.follow(tr)
}

// follow moves the late address, which ends no connection, and waits until all bridges work.
func (s *switchover) follow(tr *testRun) {
	tr.Helper()
	s.late.SetTarget(addressOf(s.next))
	tr.faultEnd = time.Now()
	tr.AwaitStored(tr, 50)
	for _, p := range []*testkit.Process{tr.bridge, tr.standby} {
		if p != nil {
			testkit.Eventually(tr, followWithin, p.IsReady, "the bridge is ready")
		}
	}
	if took := time.Since(tr.faultEnd); took > testkit.Patience(followWithin) {
		tr.Errorf("the bridges work again %s after the address has moved", took)
	}
}

// wantStandbyNamed runs commands while their address leads to the standby.
func wantStandbyNamed(tr *testRun) {
	tr.Helper()
	commands := []string{"status", "doctor", "maintain", "recover --yes", "remove", "migrate up", "explain 1", "consumers"}
	if tr.Mode != env.Delete { // it keeps no rows to compare
		commands = append(commands, "verify")
	}
	if !tr.Mode.Polls() {
		commands = append(commands, "monitor --once")
	}
	for _, command := range commands {
		code, out := tr.Program.Run(tr, patience, testkit.Call{Args: strings.Fields(command), Config: tr.Config})
		words := strings.Join(strings.Fields(out), " ")
		if !strings.Contains(words, "is a standby") && !strings.Contains(words, "standby mode") {
			tr.Errorf("tidegate %s ends with %d, and does not name the standby", command, code)
		}
		polledVerify := command == "verify" && tr.Mode.Polls()
		onlyReads := polledVerify || command == "explain 1"
		if onlyReads && code == 5 {
			tr.Errorf("tidegate %s refuses the standby: %s", command, out)
		}
	}
}
