package unattended_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// deployment replaces its bridge as Kubernetes does: it stops the old one once the new one is ready.
type deployment struct {
	*env.System
	bridge *testkit.Process
}

// edit is a change of the configuration.
type edit struct {
	name    string
	replace []string // pairs of old and new text
	names   string   // what the log of a faulty instance contains
}

func (d *deployment) edited(t *testing.T, e edit) string {
	t.Helper()
	config := strings.NewReplacer(e.replace...).Replace(d.Config)
	if config == d.Config {
		t.Fatalf("%s changes nothing", e.name)
	}
	return config
}

// rollOut grants what a new configuration needs, calls meanwhile, and replaces the bridge.
func (d *deployment) rollOut(t *testing.T, e edit, meanwhile func()) {
	t.Helper()
	t.Log(e.name)
	d.Config = d.edited(t, e)
	d.Role.Grant(t, d.Config, nil)
	meanwhile()
	next := d.Launch(t)
	next.WaitReady(t, timeout)
	env.Stop(t, d.bridge)
	d.bridge = next
	d.AwaitActive(t, next)
	d.AwaitStored(t, 10)
}

func deploy(t *testing.T, mode env.Mode) *deployment {
	t.Helper()
	s := env.New(t, env.Options{Mode: mode, Config: env.Config + "slot: {snapshot: skip}\n", Setup: `
		CREATE TABLE second (LIKE outbox INCLUDING ALL); CREATE TABLE third (LIKE outbox INCLUDING ALL); CREATE TABLE piers (id int PRIMARY KEY)`})
	s.NATS.Permit(t, `permissions: {publish: {deny: ["denied.>", "$JS.API.STREAM.CREATE.DENIED"]}}`)
	s.Role.Expect("denied.", "DENIED")
	return &deployment{System: s, bridge: s.Start(t)}
}

func withOutbox(keys string) []string { return []string{"outboxes: [", "outboxes: [{" + keys + "}, "} }

func withStream(keys, subject string) []string {
	name, _, _ := strings.Cut(keys, ",")
	return append(withOutbox("table: public.second, stream: "+name+", subject: '"+subject+".{aggregate_id}'"), "streams: [", "streams: [{name: "+keys+"}, ")
}

func TestFaultyConfigurationsDoNotRollOut(t *testing.T) {
	eachKind(t, func(t *testing.T, mode env.Mode) {
		d := deploy(t, mode)
		d.NATS.Stream(t, jetstream.StreamConfig{Name: "THEIRS", Subjects: []string{"theirs.>"}})
		d.Role.Grant(t, d.edited(t, edit{replace: withStream("NEW", "new")}), nil)
		closed := testkit.NewProxy(t, d.NATS.Address())
		closed.Refuse()
		mistakes := []edit{
			{"port of NATS", []string{d.NATS.Address(), closed.Address()}, "NATS"},
			{"password of NATS", []string{"@" + d.NATS.Address(), "x@" + d.NATS.Address()}, "Authorization"},
			{"column", []string{"kind: event", "kind: event, columns: {payload: body}"}, "body"},
			{"missing outbox", withOutbox("table: public.later, subject: 'later.{aggregate_id}'"), "does not exist"},
			{"outbox without grants", withOutbox("table: public.third, subject: 'third.{aggregate_id}'"), "public.third"},
			{"replicas", withStream("NEW, replicas: 3", "new"), "replicas"},
			{"overlap", withStream("NEW", "theirs"), "overlap"},
			{"stream that is not created", withStream("NEW, create: false", "new"), "does not exist"},
			{"denied subject", withStream("MUTE", "denied"), "may not publish to denied."},
			{"denied stream", withStream("DENIED", "new"), "CREATE.DENIED"},
		}
		if !mode.Polls() {
			testkit.Exec(t, d.URL, "CREATE PUBLICATION fit FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true)")
			mistakes = append(mistakes,
				edit{"existing publication", []string{"slot: {", "slot: {publication: fit, "}, "the active bridge reads publication"},
				edit{"publication", []string{"slot: {", "slot: {publication: other, "}, "publication other"},
				edit{"table without grants", []string{"slot: {", "tables: [{table: public.piers, columns: [id]}]\nslot: {"}, "public.piers"},
				edit{"replication URL", []string{"postgres: {", "postgres: {replication_url: 'postgres://x@" + closed.Address() + "/x', "}, "127.0.0.1"})
		}
		writer := load.Write(t, d.URL, 30, 1)
		for _, e := range mistakes {
			next := d.Program.Start(t, testkit.Call{Args: []string{"run"}, Config: d.edited(t, e)})
			complains := regexp.MustCompile(`("msg":"(session failed|this instance could not publish)|tidegate: ).*` + regexp.QuoteMeta(e.names))
			testkit.Eventually(t, timeout, func() bool { return !next.Running() || next.IsReady() || complains.MatchString(next.Log()) }, "%s is noticed", e.name)
			d.AwaitStored(t, 5)
			if next.IsReady() || !complains.MatchString(next.Log()) {
				t.Errorf("%s: the instance is ready, or does not name %q:\n%s", e.name, e.names, next.Log())
			}
			if !strings.Contains(next.Log(), "tidegate: ") { // otherwise it ends by itself
				next.Kill(t)
			}
		}
		writer.End()
		awaitRows(t, d.System, d.bridge, "the mistakes")
		wantClean(t, d.System)
	})
}

func TestRightfulConfigurationsRollOut(t *testing.T) {
	eachKind(t, func(t *testing.T, mode env.Mode) {
		d := deploy(t, mode)
		// What the user may not read blocks nothing.
		d.NATS.Permit(t, `permissions: {publish: {deny: ["$SYS.>", "$JS.API.STREAM.NAMES"]}}`)
		d.Role.Expect("USER.INFO", "STREAM.NAMES")
		writer := load.Write(t, d.URL, 30, 1)
		d.rollOut(t, edit{name: "subject", replace: []string{"kind: event", "kind: event, subject: 'events.{aggregate_id}'"}}, func() {})
		d.rollOut(t, edit{name: "mapping", replace: []string{"kind: event", "kind: event, columns: {aggregate_type: {column: aggregate_type, default: none}}"}}, func() {})
		if !mode.Polls() {
			d.rollOut(t, edit{name: "table", replace: []string{"slot: {", "tables: [{table: public.piers, columns: [id], stream: PIERS}]\nslot: {", "streams: [", "streams: [{name: PIERS}, "}}, func() {})
		}
		d.rollOut(t, edit{name: "outbox and stream", replace: withStream("SECOND", "second")}, func() {
			testkit.Exec(t, d.URL, strings.Replace(insert, "outbox", "second", 1))
			d.AwaitConfirmed(t, timeout) // by the bridge that does not know this outbox
		})
		writer.End()
		awaitRows(t, d.System, d.bridge, "the updates")
		if !mode.Polls() {
			testkit.Eventually(t, timeout, func() bool {
				_, status := d.bridge.Get(t, "/status")
				return strings.Contains(status, "1 row of public.second is not published")
			}, "the early row is reported")
			if code, out := d.Program.Run(t, timeout, testkit.Call{Args: []string{"recover", "--yes"}, Config: d.Config}); code != 0 {
				t.Fatal(out)
			}
		}
		second := audit.Outbox(env.Source)
		second.Name = "public.second"
		if report := testkit.AllStored(t, timeout, d.URL, d.NATS, "SECOND", second); !report.Clean() {
			t.Error(report)
		}
		wantClean(t, d.System)
	})
}

func TestAFaultThatTheActiveBridgeSharesDoesNotBlockARollout(t *testing.T) {
	t.Parallel()
	d := deploy(t, env.Slot)
	load.Write(t, d.URL, 30, 1)
	d.rollOut(t, edit{name: "outbox", replace: withStream("SECOND", "second")}, func() {})
	testkit.Exec(t, d.URL, "ALTER TABLE second DROP payload")
	next := d.Launch(t)
	next.WaitReady(t, timeout)
	if _, text := next.Get(t, "/readyz"); !strings.Contains(text, `"what":"shared"`) {
		t.Errorf("the standby does not name the fault: %s", text)
	}
}

func TestALoweredMaxPayloadParksOnlyTheLargeRow(t *testing.T) {
	eachKind(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		s.Role.Expect("Payload")
		bridge := s.Start(t)
		bridge.WaitReady(t, timeout)
		s.NATS.Reload(t, testkit.NATSMaxPayload(64<<10))
		testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '2', 'e', to_jsonb(repeat('x', 200000)));"+insert)
		testkit.Eventually(t, timeout, func() bool {
			_, text := bridge.Get(t, "/readyz")
			stored, _ := s.Stored()
			return stored == 1 && strings.Contains(text, `"problems":[]`) && strings.Contains(text, `"what":"parked"`)
		}, "one row is stored, and the other parked")
	})
}
