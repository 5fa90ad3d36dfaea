package owner_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// removal is the output of tidegate remove --json.
type removal struct {
	Steps []struct {
		SQL, Command string
		Done         bool
	}
	Risks     []string
	Uninstall []string `json:"uninstall_sql"`
	NextStart []string `json:"next_start"`
}

// remove runs the command with the bridge's own rights, and then what it leaves to an administrator.
func (p *production) remove(config string, args ...string) (r removal) {
	p.Helper()
	code, out := p.Program.Run(p, timeout, testkit.Call{Args: append([]string{"remove", "--json", "--yes"}, args...), Config: config})
	if err := json.NewDecoder(strings.NewReader(out[max(0, strings.Index(out, "{\n")):])).Decode(&r); err != nil || code != 0 && code != 3 {
		p.Fatalf("exit code %d, %v:\n%s", code, err, out)
	}
	for _, step := range r.Steps {
		switch {
		case step.Done:
		case step.SQL != "":
			testkit.Exec(p, p.URL, step.SQL)
		default:
			if err := p.JS.DeleteStream(p.Context(), strings.TrimPrefix(step.Command, "nats stream rm ")); err != nil {
				p.Fatalf("%s: %v", step.Command, err)
			}
		}
	}
	return r
}

// keys returns the keys of both buckets that name a source.
func (p *production) keys(source string) (keys []string) {
	for _, name := range []string{"tidegate", "tidegate_parked"} {
		if bucket, err := p.JS.KeyValue(p.Context(), name); err == nil {
			all, _ := bucket.Keys(p.Context())
			keys = append(keys, all...)
		}
	}
	return slices.DeleteFunc(keys, func(key string) bool { return !slices.Contains(strings.Split(key, "."), source) })
}

// wantOK starts the bridge, follows the advice of a removal, and requires that new rows arrive and that status is content.
func (p *production) wantOK(r removal, source string) {
	p.Helper()
	p.Role.Grant(p.T, p.Config, nil)
	p.bridge = p.Start(p.T)
	status := testkit.Call{Args: []string{"status", "--bridge", p.bridge.URL("/")}, Config: p.Config}
	if strings.Contains(fmt.Sprint(r.NextStart), "a gap opens") {
		p.bridge.WaitLog(p, timeout, "a gap is open")
		p.wantEnd(p.start(p.Config, "recover", "--yes"), 0, "The recovery is complete")
	}
	insert(p.T, p.URL, "afresh")
	p.AwaitConfirmed(p.T, timeout)
	p.Table.Source = source
	if c := p.Compare(p.T); c.Duplicate > 0 || c.Missing > 0 && source == env.Source {
		p.Fatal(c)
	}
	var out string
	testkit.Eventually(p, timeout, func() (ok bool) {
		var code int
		code, out = p.Program.Run(p, timeout, status)
		return code == 0
	}, "status is not OK: %s", &printed{&out})
}

// peek reads the slot as a plan does. At the first such read, PostgreSQL may move restart_lsn up to what was confirmed.
func (p *production) peek() {
	p.Helper()
	testkit.Exec(p, p.URL, "CHECKPOINT") // otherwise the server may later write a restart point at exactly the confirmed LSN
	testkit.Exec(p, p.URL, `SELECT count(*) FROM pg_replication_slots,
		pg_logical_slot_peek_binary_changes(slot_name, NULL, NULL, 'proto_version', '1', 'publication_names', 'tidegate')`)
}

type printed struct{ text *string }

func (p *printed) String() string { return *p.text }

func bothKinds(t *testing.T, test func(*testing.T, env.Mode)) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) { test(t, mode) })
	}
}

func (p *production) reset(what string) {
	p.Helper()
	switch what {
	case "nats":
		for _, name := range []string{env.Stream, "KV_tidegate", "KV_tidegate_parked"} {
			_ = p.JS.DeleteStream(p.Context(), name) // polling has no bucket of checkpoints
		}
	case "schema":
		testkit.Exec(p, p.URL, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	case "database":
		name := testkit.Value[string](p, p.URL, "SELECT current_database()")
		testkit.Exec(p, p.PG.URL("postgres"), "DROP DATABASE "+name+" WITH (FORCE)")
		testkit.Exec(p, p.PG.URL("postgres"), "CREATE DATABASE "+name)
	}
	if _, err := migrations.Up(p.Context(), p.URL, migrations.Options{}); err != nil {
		p.Fatal(err)
	}
}

func TestRemoveLeadsToAFreshStartAfterAnyReset(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		t.Parallel()
		for i, history := range []string{
			"database", "nats", "database nats", "schema", "schema nats", "database stream", "stream", "skip", "database skip", "schema stream",
		} {
			t.Run(history, func(t *testing.T) {
				if i > 1 {
					testkit.Long(t)
				}
				snapshot, args := "publish", []string{"app", "--force"}
				if strings.Contains(history, "skip") {
					snapshot = "skip"
				}
				if strings.Contains(history, "stream") {
					args = append(args, "--stream", env.Stream)
				}
				p := newProduction(t, env.Options{Mode: mode, Config: env.Config + "slot: {snapshot: " + snapshot + "}"})
				env.Stop(t, p.bridge)
				for what := range strings.FieldsSeq(history) {
					p.reset(what)
				}
				if mode == env.Slot && slices.Contains([]string{"database", "nats", "schema"}, history) {
					p.Role.Grant(t, p.Config, nil)
					refused := p.Launch(t)
					refused.Wait(t, timeout)
					recreated := history != "nats"
					if strings.Contains(refused.Log(), "tidegate remove") != recreated || !strings.Contains(refused.Log(), "tidegate recover") {
						t.Errorf("the error must name recover, and remove only if the tables were recreated (%t):\n%s", recreated, refused.Log())
					}
				}
				p.wantOK(p.remove(p.Config, args...), env.Source)
			})
		}
	})
}

func TestRemoveLeavesNothingOfItsSourceAndAllOfAnother(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		p := newProduction(t, env.Options{Mode: mode})
		testkit.Exec(t, p.URL, "CREATE TABLE second (LIKE outbox INCLUDING ALL)")
		second := fmt.Sprintf(`{source: {name: app2, kind: %s}, postgres: {url: %q}, nats: {url: %q}, slot: {name: second, publication: second},
  outboxes: [{table: public.second, subject: "second.{aggregate_id}"}]}`, map[bool]string{true: "poll", false: "wal"}[mode.Polls()], p.URL, p.Admin)
		other := p.start(second, "run")
		other.WaitReady(t, timeout)
		p.wantEnd(p.start(second, "remove", "--yes", "--force", "app2"), 2, "is running")
		env.Stop(t, other)
		p.wantEnd(p.start(second, "remove", "--yes", "--force", "app2", "--stream", env.Stream), 2, "source app publishes to it")
		p.remove(second, "app2")
		p.wantPublishing()

		env.Stop(t, p.bridge)
		p.peek()
		p.wantRefused(p.URL, p.Config, 0, "Nothing was changed", "remove")
		p.wantRefused(p.URL, p.Config, 2, "remove: ", "remove --yes", "remove --yes app2", "remove --yes app --stream OTHER")
		p.wantRefused(p.URL, p.Config, 2, "may not have read", "remove --yes app --stream OUTBOX")
		r := p.remove(p.Config, "app")
		if again := p.remove(p.Config, "app"); len(again.Steps) > 0 || len(r.Uninstall) == 0 {
			t.Fatalf("first %+v, then %+v", r, again)
		}
		testkit.Exec(t, p.URL, strings.Join(r.Uninstall, ";"))
		left := testkit.Column[string](t, p.URL, `SELECT slot_name::text FROM pg_replication_slots UNION ALL SELECT pubname FROM pg_publication WHERE pubname <> 'second'
			UNION ALL SELECT rolname FROM pg_roles WHERE rolcanlogin AND NOT rolsuper`)
		if left = slices.Concat(left, p.keys("app"), p.keys("app2")); len(left) > 0 {
			t.Errorf("left: %q", left)
		}
		insert(t, p.URL, "order")
	})
}

func TestRemoveFromASecondEnvironmentDoesNoHarm(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		p := newProduction(t, env.Options{Mode: mode})
		_, clone := p.clone()
		p.wantEnd(p.start(clone, "remove", "--yes", "--force", "app"), 2, "is running")
		env.Stop(t, p.bridge)
		p.peek()
		p.wantRefused(p.URL, clone, 2, "source app belongs to", "remove --yes app")
		if mode == env.Slot {
			p.wantRefused(p.URL, strings.Replace(p.Config, p.NATS.BridgeURL(), testkit.NATS(t).URL(), 1), 2, "NATS has no record", "remove --yes app")
			renamed := strings.NewReplacer("name: app", "name: staging", p.NATS.BridgeURL(), p.Admin).Replace(p.Config)
			p.wantRefused(p.URL, renamed, 0, "belongs to source app", "remove --yes --force staging")
		}
		p.bridge = p.Start(t)
		p.wantPublishing()
	})
}

func TestRemoveNeedsForceForEventsThatExistNowhereElse(t *testing.T) {
	p := newProduction(t, env.Options{Config: strings.Replace(env.Config, "kind: event", "kind: event, rows: deleted", 1)})
	env.Stop(t, p.bridge)
	p.peek()
	p.wantRefused(p.URL, p.Config, 0, "repeat this command with --yes app", "remove")
	testkit.Exec(t, p.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('a', '1', 'large', to_jsonb(repeat('x', 2000000))); DELETE FROM outbox")
	p.wantRefused(p.URL, p.Config, 2, "exist nowhere else", "remove --yes app")
	p.bridge = p.Start(t)
	p.AwaitConfirmed(t, timeout)
	env.Stop(t, p.bridge)
	p.peek()
	p.wantRefused(p.URL, p.Config, 2, "parked rows are not published", "remove --yes app")

	testkit.Exec(t, p.URL, "SELECT pg_drop_replication_slot('tidegate')") // as after a kill
	if r := p.remove(p.Config, "app", "--force"); len(r.Risks) != 1 || len(p.keys("app")) > 0 {
		t.Errorf("risks %q, keys %q", r.Risks, p.keys("app"))
	}
}

func TestRemoveWarnsOfRepeats(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		p := newProduction(t, env.Options{Mode: mode})
		env.Stop(t, p.bridge)
		p.wantEnd(p.start(p.Config, "remove", "--json", "--stream", env.Stream), 0, "have processed")
	})
}

func TestRemoveKeepsTheStreamOfAPollerWithoutEvents(t *testing.T) {
	p := newProduction(t, env.Options{})
	testkit.Exec(t, p.URL, "CREATE TABLE second (LIKE outbox INCLUDING ALL)")
	quiet := p.start(fmt.Sprintf(`{source: {name: quiet, kind: poll}, postgres: {url: %q}, nats: {url: %q}, outboxes: [{table: public.second}]}`, p.URL, p.Admin), "run")
	quiet.WaitReady(t, timeout)
	env.Stop(t, p.bridge)
	p.wantEnd(p.start(p.Config, "remove", "--yes", "--force", "app", "--stream", env.Stream), 2, "source quiet publishes to it")
}

func TestAPollerStartsAfterRemoveWithoutAGap(t *testing.T) {
	p := newProduction(t, env.Options{Mode: env.Mark})
	env.Stop(t, p.bridge)
	if r := p.remove(p.Config, "app"); strings.Contains(fmt.Sprint(r), "gap") {
		t.Errorf("the plan foresees a gap: %+v", r)
	}
	p.wantOK(removal{}, "app")
}

func TestRemoveSeesABridgeThatWaitsForNATS(t *testing.T) {
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		p := newProduction(t, env.Options{Mode: mode})
		env.Stop(t, p.bridge)
		gone := testkit.NATS(t)
		cutOff := strings.Replace(p.Config, p.NATS.BridgeURL(), gone.URL(), 1)
		gone.Stop(t)
		if mode == env.Slot {
			p.wantEnd(p.start(cutOff, "remove"), exitcode.NATS, "pg_drop_replication_slot('tidegate')")
		}
		p.start(cutOff, "run")
		testkit.Eventually(t, timeout, func() bool {
			return testkit.Value[bool](t, p.URL, "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND application_name ~ '_bridge_app$'")
		}, "the waiting bridge has no session")
		p.wantEnd(p.start(p.Config, "remove", "--yes", "app"), 2, "_bridge_app")
	})
}

// It follows docs/running.md.
func TestASourceCanBeRenamed(t *testing.T) {
	testkit.Long(t)
	bothKinds(t, func(t *testing.T, mode env.Mode) {
		p := newProduction(t, env.Options{Mode: mode})
		env.Stop(t, p.bridge)
		p.remove(p.Config, "app")
		p.Config = strings.NewReplacer("name: app", "name: shop", p.NATS.BridgeURL(), p.Admin).Replace(p.Config) + "slot: {snapshot: skip}"
		p.Role.Grant(t, p.Config, nil)
		p.bridge = p.Start(t)
		p.wantEnd(p.start(p.Config, "recover", "--yes", "--dismiss"), 0, "")
		env.Stop(t, p.bridge)
		p.wantOK(removal{}, "shop")
		if stored, _ := p.Stored(); int(stored) != p.Rows(t) {
			t.Errorf("%d messages for %d rows", stored, p.Rows(t))
		}
	})
}
