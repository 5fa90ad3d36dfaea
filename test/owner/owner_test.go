// Package owner_test starts a second environment beside production, and checks that it is refused and has changed nothing.
package owner_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/state"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = time.Minute

// production is a system whose bridge has published some rows.
type production struct {
	*testing.T
	*env.System
	bridge *testkit.Process
}

func newProduction(t *testing.T, o env.Options) *production {
	t.Helper()
	t.Parallel()
	p := &production{T: t, System: env.New(t, o)}
	p.bridge = p.Start(t)
	p.wantPublishing()
	return p
}

func insert(t *testing.T, url, aggregateType string) {
	t.Helper()
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT $1, n % 7, 'e' FROM generate_series(1, 20) n", aggregateType)
}

// wantPublishing requires that new rows arrive, and that the stream has every row of production and no other.
func (p *production) wantPublishing() {
	p.Helper()
	insert(p.T, p.URL, "order")
	p.AwaitAll(p.T, timeout)
	p.AwaitConfirmed(p.T, timeout)
	if r := p.Compare(p.T); r.Missing+r.Extra+r.Duplicate+r.OutOfOrder > 0 {
		p.Fatal(r)
	}
}

// clone starts a copy of the database's disk with rows of its own, and returns its URL and production's configuration for it.
func (p *production) clone() (url, config string) {
	p.Helper()
	p.PG.Backup(p.T)
	p.wantPublishing()
	moved := strings.NewReplacer(fmt.Sprint(":", p.PG.Port(), "/"), fmt.Sprint(":", p.PG.Clone(p.T).Port(), "/"))
	url = moved.Replace(p.URL)
	insert(p.T, url, "staging")
	testkit.Exec(p, url, "SELECT pg_switch_wal()") // its WAL is ahead of production's
	return url, moved.Replace(p.Config)
}

func (p *production) start(config string, args ...string) *testkit.Process {
	return p.Program.Start(p.T, testkit.Call{Args: args, Config: config})
}

func (p *production) wantEnd(process *testkit.Process, code int, text string) {
	p.Helper()
	if got := process.Wait(p, timeout); got != code || !strings.Contains(process.Log(), text) {
		p.Fatalf("exit code %d, want %d and %q:\n%s", got, code, text, process.Log())
	}
}

// renewed matches what a running owner changes by itself: its checkpoint or claim, and so the sequences of its buckets.
var renewed = regexp.MustCompile(`(?m)^.*(\$KV\.tidegate\.app|poll\.app\.|answer\.app\.verified\.|KV_tidegate(_parked)?\b.*sequence).*\n?`)

// wantRefused runs commands at once, and compares a database and production's NATS before and after. It returns their output.
func (p *production) wantRefused(url, config string, code int, text string, commands ...string) (output string) {
	p.Helper()
	read := func() string {
		all := state.Of(p, url, p.JS)
		if p.bridge.Running() {
			return renewed.ReplaceAllString(all, "")
		}
		return all
	}
	before := read()
	var started []*testkit.Process
	for _, c := range commands {
		started = append(started, p.start(config, strings.Fields(c)...))
	}
	for _, process := range started {
		p.wantEnd(process, code, text)
		output += process.Log()
	}
	if changed := state.Diff(before, read()); changed != "" {
		p.Fatalf("%q have changed:\n%s", commands, changed)
	}
	return output
}

// wantUsedSlotRefused requires that a bridge refuses production's slot for the transactions that it has sent.
func (p *production) wantUsedSlotRefused(config string) {
	p.Helper()
	output := p.wantRefused(p.URL, config, 2, "to another reader", "run")
	if !regexp.MustCompile(`sent (1 transaction|([2-9]|\d\d+) transactions) to another reader`).MatchString(output) {
		p.Fatalf("the refusal does not count the transactions:\n%s", output)
	}
}

const (
	rival     = "is being published from database"
	contested = "another environment has tried to take this source"
)

func TestCopyWithTheSlotWaitsAndNeverTakesOver(t *testing.T) {
	p := newProduction(t, env.Options{})
	url, config := p.clone()
	p.wantRefused(url, config, 7, rival, "recover --yes", "accept --yes", "verify --repair", "replay --redeliver --all")
	p.wantEnd(p.start(config, "doctor"), 3, rival)

	staging := p.start(config, "run")
	staging.WaitLog(t, timeout, "the source has another owner")
	p.bridge.WaitLog(t, timeout, contested)
	p.wantPublishing()

	env.Stop(t, p.bridge)
	p.wantEnd(staging, 7, "so this is a copy")
	p.wantRefused(url, config, 7, "so this is a copy", "run") // also after its own restart
	p.bridge = p.Start(t)
	p.wantPublishing()

	env.Stop(t, p.bridge)
	p.wantEnd(p.start(config, "recover", "--yes"), 0, "while this server was running too")
	p.AwaitActive(t, p.start(config, "run"))
}

func TestCopyWithoutTheSlotCannotReplay(t *testing.T) {
	p := newProduction(t, env.Options{})
	url, config := p.clone()
	testkit.DropSlots(t, url)
	p.wantRefused(url, config, 7, rival, "replay", "replay --follow", "recover --yes")
	p.wantEnd(p.start(config, "run"), 7, rival)
	p.wantPublishing()
}

// Both read the same running server, so only the age of the checkpoint shows the owner.
func TestSameSourceWithAnotherSlotCannotTakeTheCheckpoint(t *testing.T) {
	p := newProduction(t, env.Options{})
	testkit.Exec(t, p.URL, "SELECT pg_create_logical_replication_slot('staging', 'pgoutput')")
	config := p.Config + "slot: {name: staging}\n"
	p.wantEnd(p.start(config, "accept", "--yes"), 7, "its bridge may still be running")
	p.wantEnd(p.start(config, "recover", "--yes"), 3, "its bridge may still be running")
	p.wantPublishing()
}

func TestPollerOfACopyIsRefused(t *testing.T) {
	p := newProduction(t, env.Options{Mode: env.Mark})
	url, config := p.clone()
	p.wantRefused(url, config, 7, rival, "recover --yes", "accept --yes", "verify --repair")
	before := state.Of(t, url, nil)
	p.wantEnd(p.start(config, "run"), 7, rival)
	if changed := state.Diff(before, state.Of(t, url, nil)); changed != "" {
		t.Fatal(changed)
	}
	p.bridge.WaitLog(t, timeout, contested)
	p.wantPublishing()
}

// elsewhere returns production's configuration with another NATS server.
func (p *production) elsewhere(other *testkit.NATSServer) string {
	return strings.Replace(p.Config, p.NATS.BridgeURL(), other.URL(), 1)
}

func wantUntouched(t *testing.T, other *testkit.NATSServer) {
	t.Helper()
	if stored := state.Of(t, "", other.JetStream(t)); stored != "" {
		t.Fatalf("the refused bridge has written:\n%s", stored)
	}
}

func TestSlotOfAnotherSourceIsNotTaken(t *testing.T) {
	p := newProduction(t, env.Options{Config: env.Config + "slot: {snapshot: skip}\n"})
	other := testkit.NATS(t)
	p.wantEnd(p.start(p.elsewhere(other), "doctor"), 3, "a bridge holds it")
	p.wantEnd(p.start(p.elsewhere(other), "run"), 2, "a bridge holds it")
	p.bridge.WaitLog(t, timeout, contested)

	env.Stop(t, p.bridge)
	insert(t, p.URL, "order")
	p.wantUsedSlotRefused(p.elsewhere(other))
	wantUntouched(t, other)
	p.bridge = p.Start(t)
	p.wantPublishing()

	env.Stop(t, p.bridge)
	p.wantEnd(p.start(p.elsewhere(other), "accept", "--yes"), 0, "Accepted")
	p.AwaitActive(t, p.start(p.elsewhere(other), "run"))
}

// The checkpoint of an interrupted first start names no slot, and the start would go on by replacing the one that it finds.
func TestFirstStartThatBeganElsewhereDropsNoSlot(t *testing.T) {
	p := newProduction(t, env.Options{})
	url, _ := p.clone()
	other := testkit.NATS(t)
	testkit.DropSlots(t, url)
	testkit.Exec(t, url, "TRUNCATE outbox")
	open := testkit.Connect(t, url)
	if _, err := open.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	staging := p.start(testkit.ConfigText(t, env.Config, map[string]string{"PG": url, "NATS": other.URL()}), "run")
	staging.WaitLog(t, timeout, "slot creation is waiting")
	staging.Kill(t)

	p.wantEnd(p.start(p.elsewhere(other), "run"), 2, "a bridge holds it")
	env.Stop(t, p.bridge)
	p.wantUsedSlotRefused(p.elsewhere(other))
}

func TestSecondPollerOfAnOutboxIsRefusedThroughPgBouncer(t *testing.T) {
	const only = "outboxes: [{table: public.outbox, only: {aggregate_type: order},"
	p := newProduction(t, env.Options{
		Mode: env.Mark, Config: strings.Replace(env.Config, "outboxes: [{table: public.outbox,", only, 1),
		Through: func(pg, nats string) (string, string) {
			return testkit.PgBouncer(t, pg, "default_pool_size = 20"), nats
		},
	})
	sibling := p.Start(t)
	p.wantPublishing()
	if strings.Contains(p.bridge.Log()+sibling.Log(), contested) {
		t.Fatal("two instances of one source contest each other")
	}
	env.Stop(t, sibling)

	other := testkit.NATS(t)
	wantRefusedAs := func(name string) {
		p.wantEnd(p.start(strings.Replace(p.elsewhere(other), "name: app", "name: "+name, 1), "run"), 2, "polls the same rows")
	}
	wantRefusedAs("app")
	// A rival can see an answer that was meant for an earlier one, and leave unseen. So it starts again, as under a supervisor.
	testkit.Eventually(t, timeout, func() bool {
		wantRefusedAs("preview")
		return strings.Contains(p.bridge.Log(), contested)
	}, "the owner reports the rival")
	wantUntouched(t, other)

	billing := p.start(strings.NewReplacer("name: app", "name: billing", "aggregate_type: order", "aggregate_type: invoice").Replace(p.elsewhere(other)), "run")
	billing.WaitLog(t, timeout, "another source polls this outbox too")
	p.AwaitActive(t, billing)
	p.wantPublishing()
}

const waiting = "waiting a few seconds"

func TestRestartOfPostgresNeedsNoOperator(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			p := newProduction(t, env.Options{Mode: mode})
			standby := p.Launch(t)
			if mode.Polls() {
				standby.WaitLog(t, timeout, `"msg":"polling"`)
			} else {
				standby.WaitStandby(t, timeout)
			}
			p.bridge.Kill(t)
			p.PG.Restart(t, testkit.Immediate)
			p.wantPublishing()
			if strings.Contains(standby.Log(), waiting) {
				t.Errorf("an instance that was running has waited:\n%s", standby.Log())
			}
			standby.Kill(t)
			p.PG.Restart(t, testkit.Immediate)
			p.Start(t).WaitLog(t, timeout, waiting)
			p.wantPublishing()
		})
	}
}

// Each of these must be refused before the replay saves its phase, or replaces the slot.
func TestRefusedReplayHasChangedNothing(t *testing.T) {
	for name, c := range map[string]struct {
		cause   func(*production)
		code    int
		text    string
		command string
	}{
		"restored database": {func(p *production) {
			p.PG.Backup(p.T)
			bridge := p.Start(p.T)
			p.wantPublishing()
			env.Stop(p.T, bridge)
			p.PG.FailOver(p.T)
		}, 7, "hold 20 events that this server does not have", "replay"},
		"purged stream": {func(p *production) {
			if stream, err := p.JS.Stream(p.Context(), env.Stream); err != nil || stream.Purge(p.Context()) != nil {
				p.Fatal("cannot purge the stream", err)
			}
		}, 6, "it was purged", "replay"},
		"altered publication": {func(p *production) {
			testkit.Exec(p, p.URL, "ALTER PUBLICATION tidegate SET (publish = 'update')")
		}, 7, "does not publish inserts", "replay"},
		"unknown id":         {func(*production) {}, 2, "there is no row with id", "replay --from-id 00000000-0000-4000-8000-000000000000"},
		"step for the owner": {func(p *production) { testkit.Exec(p, p.URL, "DROP PUBLICATION tidegate") }, 3, `do the steps marked "you"`, "recover --yes"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newProduction(t, env.Options{})
			env.Stop(t, p.bridge)
			c.cause(p)
			testkit.DropSlots(t, p.URL)
			p.wantRefused(p.URL, p.Config, c.code, c.text, c.command)
		})
	}
}
