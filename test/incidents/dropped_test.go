package incidents_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const (
	goneEntry    = "{table: public.gone, kind: event, stream: OUTBOX}, "
	featureEntry = "{table: public.feature_outbox, kind: feature, stream: OUTBOX, geometry: %s, feature: {table: public.features}}, "

	addFeature = "INSERT INTO features (id, geom) VALUES (%[1]d, 'SRID=4326;POINT(1 1)');"
	announce   = "INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (%[1]d, 1, 'updated');"
)

// departure is a source with public.outbox, and another outbox that leaves.
type departure struct {
	*env.System
	t *testing.T
}

func newDeparture(t *testing.T, mode env.Mode, entry string) departure {
	t.Helper()
	return departure{t: t, System: env.New(t, env.Options{
		Mode: mode, Config: strings.Replace(env.Config, "outboxes: [", "outboxes: ["+entry, 1),
		Migrations: migrations.Options{CreatePostGIS: entry != goneEntry}, Setup: "CREATE TABLE gone (LIKE outbox INCLUDING ALL)",
	})}
}

func eventInto(table string) string {
	return "INSERT INTO " + table + " (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'placed');"
}

// wantOutput runs a command, and checks its exit code and what it says.
func (d departure) wantOutput(command string, code int, texts ...string) string {
	d.t.Helper()
	got, out := d.Program.Run(d.t, 3*time.Minute, testkit.Call{Args: strings.Fields(command), Config: d.Config})
	out = strings.Join(strings.Fields(out), " ")
	if code >= 0 && got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		d.t.Fatalf("%s exited with %d, want %d and %q:\n%s", command, got, code, texts, out)
	}
	return out
}

// wantMessages waits for a number of messages, and returns them.
func (d departure) wantMessages(n int) (all []audit.Message) {
	d.t.Helper()
	testkit.Eventually(d.t, 2*time.Minute, func() bool {
		var err error
		all, err = audit.Messages(d.t.Context(), d.JS, env.Stream)
		return err == nil && len(all) >= n
	}, "the messages are stored")
	if len(all) != n {
		d.t.Fatalf("the stream has %d messages, want %d: %v", len(all), n, all)
	}
	return all
}

func (d departure) wantParked(n int) {
	d.t.Helper()
	testkit.Eventually(d.t, 2*time.Minute, func() bool {
		unresolved := 0
		for _, r := range env.Parked(d.t, d.Admin, env.Source) {
			if r.State.Unresolved() {
				unresolved++
			}
		}
		return unresolved == n
	}, "the rows are parked")
}

func (d departure) wantReport(bridge *testkit.Process, text string) {
	d.t.Helper()
	testkit.Eventually(d.t, time.Minute, func() bool {
		status, report := bridge.Get(d.t, "/readyz")
		return status == http.StatusOK && strings.Contains(report, text)
	}, "the bridge is ready, and reports %s", text)
}

func (d departure) wantInBody(m audit.Message, text string) {
	d.t.Helper()
	stream, err := d.JS.Stream(d.t.Context(), env.Stream)
	if err != nil {
		d.t.Fatal(err)
	}
	raw, err := stream.GetMsg(d.t.Context(), m.Sequence)
	if err != nil {
		d.t.Fatal(err)
	}
	if !strings.Contains(string(raw.Data), text) {
		d.t.Errorf("message %s lacks %s: %s", m.ID, text, raw.Data)
	}
}

func TestCommandsGoOnWithoutADroppedOutbox(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			d := newDeparture(t, mode, goneEntry)
			bridge := d.Start(t)
			testkit.Exec(t, d.URL, eventInto("gone")+eventInto("outbox"))
			d.wantMessages(2)
			testkit.Exec(t, d.URL, "DROP TABLE gone")

			const notCompared = "Outbox public.gone was not compared"
			d.wantOutput("verify", exitcode.Found, notCompared, "Compared public.outbox")
			d.wantOutput("replay --redeliver --all --dry-run", 0, notCompared, "1 row would be published")
			if out := d.wantOutput("doctor", -1, "remove it from outboxes"); strings.Contains(out, "create the table") {
				t.Errorf("doctor advises to create the table:\n%s", out)
			}

			env.Stop(t, bridge)
			if err := d.JS.DeleteStream(t.Context(), env.Stream); err != nil {
				t.Fatal(err)
			}
			d.wantOutput("recover --yes", 0, "not compared, because of a drop: public.gone")
			d.wantMessages(1)

			d.Config = strings.Replace(d.Config, goneEntry, "", 1)
			d.Start(t)
			d.wantOutput("verify", 0, "Every row is stored once")
		})
	}
}

func TestReplayNamesADroppedOutbox(t *testing.T) {
	t.Parallel()
	d := newDeparture(t, env.Slot, goneEntry)
	bridge := d.Start(t)
	testkit.Exec(t, d.URL, eventInto("gone"))
	d.wantMessages(1)
	env.Stop(t, bridge)
	d.AwaitSessionsEnded(t)
	testkit.Exec(t, d.URL, "SELECT pg_drop_replication_slot('tidegate')")
	testkit.Exec(t, d.URL, eventInto("gone")+eventInto("outbox")+"DROP TABLE gone")

	d.wantOutput("replay", exitcode.Found, "Published 1 row", "Outbox public.gone was not compared")
	d.wantReport(d.Start(t), "outbox public.gone was dropped")
	d.wantMessages(2)
}

func TestDroppedOutboxThatIsRemovedTooEarlyLosesNoRow(t *testing.T) {
	t.Parallel()
	d := newDeparture(t, env.Slot, goneEntry)
	listed, unlisted := d.Config, strings.Replace(d.Config, goneEntry, "", 1)
	bridge := d.Start(t)
	testkit.Exec(t, d.URL, eventInto("gone"))
	d.wantMessages(1)
	env.Stop(t, bridge)
	testkit.Exec(t, d.URL, eventInto("gone")+eventInto("outbox")+eventInto("gone")+"DROP TABLE gone")
	d.wantOutput("doctor", -1, "rows that the slot may still have")

	d.Config = unlisted
	for range 2 { // the second start finds that the slot has passed the drop
		bridge = d.Start(t)
		d.wantParked(2)
		d.AwaitConfirmed(t, time.Minute)
		d.wantMessages(2)
		env.Stop(t, bridge)
	}

	d.Config = listed
	d.wantOutput("doctor", -1, "retry or discard its parked rows")
	bridge = d.Start(t)
	d.wantMessages(4)
	d.wantParked(0)
	env.Stop(t, bridge)

	d.Config = unlisted
	bridge = d.Start(t)
	testkit.Exec(t, d.URL, eventInto("outbox"))
	d.AwaitConfirmed(t, time.Minute)
	d.wantMessages(5)
	env.Stop(t, bridge)
	if record := d.Record(t, "tidegate", env.Source); strings.Contains(record, `"removed"`) {
		t.Errorf("the checkpoint still has the outbox: %s", record)
	}
}

func TestRenamedFeatureTableHoldsUpOnlyItsOutbox(t *testing.T) {
	for _, geometry := range []string{"lookup", "wal"} {
		t.Run(geometry, func(t *testing.T) {
			t.Parallel()
			d := newDeparture(t, env.Slot, fmt.Sprintf(featureEntry, geometry))
			bridge := d.Start(t)
			testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 1))
			d.wantMessages(1)

			testkit.Exec(t, d.URL, "ALTER TABLE features RENAME TO away")
			testkit.Exec(t, d.URL, fmt.Sprintf(announce+announce, 1)+eventInto("outbox"))
			d.wantParked(2)
			d.wantMessages(2)
			bridge.Kill(t)
			bridge = d.Start(t)
			d.wantReport(bridge, "public.features of outbox public.feature_outbox does not exist")
			testkit.Exec(t, d.URL, fmt.Sprintf(announce, 1)+eventInto("outbox"))
			d.wantParked(3)
			d.wantMessages(3)

			testkit.Exec(t, d.URL, "ALTER TABLE away RENAME TO features")
			released := d.wantMessages(6)[3:]
			if !slices.IsSortedFunc(released, func(a, b audit.Message) int { return strings.Compare(a.Position, b.Position) }) {
				t.Errorf("the rows are out of order: %v", released)
			}
			for _, m := range released {
				d.wantInBody(m, `"geometry_status":"ok"`)
			}
		})
	}
}

func TestRefusedLookupHoldsUpOnlyItsOutbox(t *testing.T) {
	t.Parallel()
	d := newDeparture(t, env.Slot, fmt.Sprintf(featureEntry, "lookup"))
	d.Start(t)
	testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 1))
	d.wantMessages(1)

	testkit.Exec(t, d.URL, "ALTER TABLE features RENAME geom TO away")
	testkit.Exec(t, d.URL, fmt.Sprintf(announce, 1)+eventInto("outbox"))
	d.wantParked(1)
	d.wantMessages(2)
	testkit.Exec(t, d.URL, "ALTER TABLE features RENAME away TO geom")
	d.wantInBody(d.wantMessages(3)[2], `"geometry_status":"ok"`)
}

func TestDroppedFeatureTableChangesNoPosition(t *testing.T) {
	for geometry, parked := range map[string]int{"lookup": 2, "wal": 1} {
		t.Run(geometry, func(t *testing.T) {
			t.Parallel()
			d := newDeparture(t, env.Slot, fmt.Sprintf(featureEntry, geometry))
			bridge := d.Start(t)
			testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 1))
			before := d.wantMessages(1)[0]
			env.Stop(t, bridge)

			testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 2))
			testkit.Exec(t, d.URL, fmt.Sprintf(announce, 1))
			testkit.Exec(t, d.URL, "DROP TABLE features CASCADE")
			bridge = d.Start(t)
			d.wantReport(bridge, "public.features of outbox public.feature_outbox was dropped")
			d.wantParked(parked)
			if geometry == "lookup" {
				testkit.Exec(t, d.URL, createFeatures+fmt.Sprintf(addFeature, 2))
			}
			after := d.wantMessages(2)[1]
			d.wantInBody(after, `"feature_id":"2"`)
			d.wantInBody(after, `"geometry_status":"ok"`)
			if was, is := indexOf(before), indexOf(after); was != is {
				t.Errorf("the event has index %s, and had %s before the drop", is, was)
			}
		})
	}
}

const createFeatures = "CREATE TABLE features (id bigint PRIMARY KEY, geom geometry, version bigint DEFAULT 1); GRANT SELECT ON features TO PUBLIC;"

func TestReplacedFeatureTableStopsNoOutboxAndItsAdviceWorks(t *testing.T) {
	t.Parallel()
	const unlisted = "public.features of outbox public.feature_outbox is not in the features' publication"
	d := newDeparture(t, env.Slot, fmt.Sprintf(featureEntry, "wal"))
	bridge := d.Start(t)
	testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 1))
	d.wantMessages(1)

	testkit.Exec(t, d.URL, "DROP TABLE features CASCADE;"+createFeatures+fmt.Sprintf(addFeature+announce, 1)+eventInto("outbox"))
	d.wantMessages(3)
	d.wantReport(bridge, unlisted)
	bridge.Kill(t)
	bridge = d.Start(t)
	testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 2))
	d.wantInBody(d.wantMessages(4)[3], `"geometry_status":"ok"`)
	d.wantReport(bridge, unlisted)

	script := filepath.Join(t.TempDir(), "setup.sql")
	d.wantOutput("init --sql --role reloader --output "+script, 0)
	sql, err := os.ReadFile(script)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, d.URL, string(sql))
	testkit.Exec(t, d.URL, "UPDATE features SET geom = 'SRID=4326;POINT(50 50)' WHERE id = 2;"+fmt.Sprintf(announce, 2))
	d.wantInBody(d.wantMessages(6)[4], `"action":"left"`)
	testkit.Eventually(t, time.Minute, func() bool {
		_, report := bridge.Get(t, "/readyz")
		return !strings.Contains(report, unlisted)
	}, "the report has ended")

	testkit.Exec(t, d.URL, "ALTER TABLE features RENAME TO places; CREATE VIEW features AS TABLE places; GRANT SELECT ON features TO PUBLIC")
	d.wantReport(bridge, "is no table any more")
	bridge.Kill(t)
	d.Start(t)
	testkit.Exec(t, d.URL, fmt.Sprintf(announce, 2))
	d.wantInBody(d.wantMessages(7)[6], `"geometry_status":"ok"`)
}

func TestReloadedFeaturesAreNotCalledMissing(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			d := newDeparture(t, mode, fmt.Sprintf(featureEntry, "lookup"))
			bridge := d.Start(t)
			testkit.Exec(t, d.URL, fmt.Sprintf(addFeature+announce, 1))
			d.wantMessages(1)

			testkit.Exec(t, d.URL, "DROP TABLE features CASCADE")
			testkit.Exec(t, d.URL, fmt.Sprintf(announce, 1)+fmt.Sprintf(announce, 2)+strings.Replace(fmt.Sprintf(announce, 3), "updated", "removed", 1))
			d.wantParked(3)
			testkit.Exec(t, d.URL, fmt.Sprintf(announce, 1)+eventInto("outbox"))
			d.wantMessages(2)
			bridge.Kill(t)

			// The removal shows that the bridge has searched the empty table.
			testkit.Exec(t, d.URL, createFeatures)
			d.Start(t)
			d.wantInBody(d.wantMessages(3)[2], `"action":"removed"`)

			testkit.Exec(t, d.URL, fmt.Sprintf(addFeature, 1))
			for _, m := range d.wantMessages(5)[3:] {
				d.wantInBody(m, `"geometry_status":"ok"`)
			}

			d.wantParked(1)
			d.wantOutput("parked retry --aggregate features/2", 0)
			d.wantInBody(d.wantMessages(6)[5], `"geometry_status":"missing"`)
		})
	}
}

// indexOf returns the last part of a message's position, which is its index in the transaction.
func indexOf(m audit.Message) string { return m.Position[strings.LastIndex(m.Position, "-")+1:] }
