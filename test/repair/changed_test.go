package repair_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// changing is a source whose subjects or message ids are changed. The body of each event is its number.
type changing struct {
	*env.System
	t       testing.TB
	bridge  *testkit.Process
	server  *testkit.NATSServer
	table   string
	written int
	streams []string
}

const (
	changingConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 1s}]
outboxes: [{table: public.outbox, stream: OUTBOX, subject: 'outbox.{aggregate_id}', columns: {created_at: made}}]
`
	changingTable = `DROP TABLE outbox;
CREATE TABLE outbox (id bigserial PRIMARY KEY, seq bigserial, other uuid DEFAULT gen_random_uuid(), aggregate_type text, aggregate_id text, event_type text,
	payload jsonb, made timestamp DEFAULT now(), later timestamptz DEFAULT now() + interval '2 days', published_at timestamptz)`
)

// inBothKinds runs a test with a slot and with polling, after a bridge has published six events. The short form runs only the mode named by short.
func inBothKinds(t *testing.T, name, short string, before, test func(*changing)) {
	t.Helper()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(name+"/"+mode.String(), func(t *testing.T) {
			if mode.String() != short {
				testkit.Long(t)
			}
			t.Parallel()
			c := &changing{t: t, server: testkit.NATS(t), table: "outbox", streams: []string{env.Stream}}
			c.server.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: time.Second})
			c.System = env.New(t, env.Options{Mode: mode, Config: changingConfig, Setup: changingTable, NATSURL: c.server.URL(), JS: c.server.JetStream(t)})
			if before != nil {
				before(c)
			}
			c.start()
			test(c)
		})
	}
}

func (c *changing) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *changing) edit(pairs ...string) { c.Config = strings.NewReplacer(pairs...).Replace(c.Config) }
func (c *changing) exec(sql string)      { testkit.Exec(c.t, c.URL, sql) }

func (c *changing) stream(name string) jetstream.Stream {
	st, err := c.JS.Stream(c.t.Context(), name)
	c.must(err)
	return st
}

func (c *changing) write() {
	c.exec(fmt.Sprintf(`INSERT INTO %s (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'boat', 'b', 'Moved', to_jsonb(n) FROM generate_series(%d, %d) n`, c.table, c.written+1, c.written+6))
	c.written += 6
}

// copies counts the stored messages by their bodies.
func (c *changing) copies() map[string]int {
	copies := map[string]int{}
	for _, name := range c.streams {
		st := c.stream(name)
		for seq := range st.CachedInfo().State.LastSeq {
			if m, err := st.GetMsg(c.t.Context(), seq+1); err == nil {
				copies[string(m.Data)]++
			}
		}
	}
	return copies
}

func (c *changing) awaitStored() {
	testkit.Eventually(c.t, time.Minute, func() bool { return len(c.copies()) == c.written }, "%d events are stored", c.written)
}

// start starts a bridge, and has it publish six more events.
func (c *changing) start() {
	c.bridge = c.Start(c.t)
	c.write()
	c.awaitStored()
}

// crash leaves six events stored that neither the checkpoint nor a mark covers.
func (c *changing) crash() {
	env.Stop(c.t, c.bridge)
	if c.Mode.Polls() {
		c.exec(`CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NEW; END';
			CREATE TRIGGER hang BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION hang()`)
		c.start()
		c.bridge.Kill(c.t)
		c.exec("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'tidegate%'; DROP TRIGGER hang ON outbox")
		return
	}
	checkpoints, err := c.JS.KeyValue(c.t.Context(), publish.Bucket)
	c.must(err)
	saved, err := checkpoints.Get(c.t.Context(), env.Source)
	c.must(err)
	c.exec("SELECT pg_copy_logical_replication_slot('tidegate', 'saved')")
	c.start()
	c.bridge.Kill(c.t)
	testkit.Eventually(c.t, time.Minute, func() bool {
		return testkit.Value[bool](c.t, c.URL, "SELECT NOT bool_or(active) FROM pg_replication_slots")
	}, "the slot is free")
	c.exec("SELECT pg_drop_replication_slot('tidegate'); SELECT pg_copy_logical_replication_slot('saved', 'tidegate')")
	_, err = checkpoints.Put(c.t.Context(), env.Source, saved.Value())
	c.must(err)
}

func (c *changing) says(code int, want string, args ...string) string {
	c.t.Helper()
	out := strings.Join(strings.Fields(run(c.t, c.System, code, args...)), " ")
	if !strings.Contains(out, want) {
		c.t.Errorf("%v does not say %q:\n%s", args, want, out)
	}
	return out
}

func (c *changing) requireNoCost() {
	c.t.Helper()
	run(c.t, c.System, 0, "verify")
	run(c.t, c.System, 0, "recover", "--yes")
	c.requireEachOnce()
}

func (c *changing) requireEachOnce() {
	c.t.Helper()
	copies := c.copies()
	for n := 1; n <= c.written; n++ {
		if got := copies[fmt.Sprint(n)]; got != 1 {
			c.t.Errorf("event %d is stored %d times", n, got)
		}
	}
}

func (c *changing) transform(to *jetstream.SubjectTransformConfig) {
	config := c.stream(env.Stream).CachedInfo().Config
	config.SubjectTransform = to
	_, err := c.JS.UpdateStream(c.t.Context(), config)
	c.must(err)
}

func editing(pairs ...string) func(*changing) { return func(c *changing) { c.edit(pairs...) } }
func altering(how string) func(*changing) {
	return func(c *changing) { c.exec("ALTER TABLE outbox " + how) }
}

func TestChangedSubjectsAndTimesCostNothing(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]struct {
		short                    string
		before, running, crashed func(*changing)
	}{
		"template edited": {crashed: editing("{aggregate_id}", "{aggregate_id}.{event_type}")},
		"mapping added": {short: "slot", running: func(c *changing) {
			c.server.Reload(c.t, testkit.NATSConf(`mappings {"outbox.*": "outbox.{{wildcard(1)}}.{{partition(4,1)}}"}`))
		}},
		"transform added and removed": {
			running: func(c *changing) {
				c.transform(&jetstream.SubjectTransformConfig{Source: "outbox.>", Destination: "v1.>"})
			},
			crashed: func(c *changing) { c.transform(nil) },
		},
		"created_at mapped":   {before: editing(": made", `: ""`), crashed: editing(`: ""`, ": later")},
		"created_at unmapped": {crashed: editing(": made", `: ""`)},
		"created_at replaced": {crashed: editing(": made", ": later")},
		"created_at zoned":    {short: "mark", crashed: altering("ALTER made TYPE timestamptz USING made AT TIME ZONE 'Asia/Tokyo'")},
		"created_at rounded":  {crashed: altering("ALTER made TYPE timestamp(0)")},
		"created_at detected": {
			before: func(c *changing) {
				c.exec("ALTER TABLE outbox DROP aggregate_type, DROP event_type")
				c.exec("CREATE VIEW wide AS SELECT '' aggregate_type, aggregate_id, '' event_type, payload FROM outbox")
				c.exec("CREATE RULE put AS ON INSERT TO wide DO INSTEAD INSERT INTO outbox (aggregate_id, payload) VALUES (NEW.aggregate_id, NEW.payload)")
				c.edit("created_at: made", "id: id, payload: payload")
				c.table = "wide"
			},
			crashed: altering("RENAME later TO created_at"),
		},
		"id retyped":   {crashed: altering("ALTER id TYPE text")},
		"uuid retyped": {before: editing("columns: {", "columns: {id: other, "), crashed: altering("ALTER other TYPE text")},
	} {
		inBothKinds(t, name, change.short, change.before, func(c *changing) {
			if change.running != nil {
				change.running(c)
			}
			c.crash()
			if change.crashed != nil {
				change.crashed(c)
			}
			c.start()
			c.requireNoCost()
			m, err := c.stream(env.Stream).GetMsg(c.t.Context(), 8)
			c.must(err)
			c.says(0, "sequence 8", "explain", m.Header.Get("Tidegate-Id"))
		})
	}
}

func TestLossesAreFoundAfterCreatedAtHasChanged(t *testing.T) {
	t.Parallel()
	inBothKinds(t, "zoned", "", nil, func(c *changing) {
		env.Stop(c.t, c.bridge)
		c.exec("ALTER TABLE outbox ALTER made TYPE timestamptz USING made AT TIME ZONE 'Asia/Tokyo'")
		c.start()
		c.must(c.stream(env.Stream).DeleteMsg(c.t.Context(), 3))
		c.says(0, "1 row of public.outbox, perhaps under a new message id", "recover", "--yes")
		c.requireNoCost()

		c.exec("DELETE FROM outbox; ALTER SEQUENCE outbox_id_seq RESTART")
		c.write()
		c.awaitStored()
		c.must(c.stream(env.Stream).DeleteMsg(c.t.Context(), 17)) // a message from before the change has its id and aggregate
		run(c.t, c.System, 0, "recover", "--yes")
		c.requireEachOnce()
	})
}

func TestMovedOutboxLeavesItsOldEventsBehind(t *testing.T) {
	t.Parallel()
	inBothKinds(t, "there and back", "", nil, func(c *changing) {
		first := c.Config
		c.streams = append(c.streams, "OTHER")
		c.edit("OUTBOX", "OTHER", "'outbox.", "'other.")
		for _, c.Config = range []string{c.Config, first} {
			env.Stop(c.t, c.bridge)
			c.write()
			c.start()
			c.requireNoCost()
		}
		env.Stop(c.t, c.bridge)
		c.edit("OUTBOX", "OTHER", "'outbox.", "'other.")
		c.must(c.JS.DeleteStream(c.t.Context(), env.Stream))
		run(c.t, c.System, 0, "recover")
	})
}

// refused checks that every command refuses the configuration, and returns what verify says.
func (c *changing) refused(fix string) string {
	c.t.Helper()
	c.says(2, fix, "run")
	c.says(2, fix, "recover", "--yes")
	c.says(3, fix, "doctor")
	return c.says(2, fix, "verify")
}

// allow deletes the key that a refusal names.
func (c *changing) allow(refusal string) {
	command := regexp.MustCompile(`nats kv del (\S+) (\S+)`).FindStringSubmatch(refusal)
	bucket, err := c.JS.KeyValue(c.t.Context(), command[1])
	c.must(err)
	c.must(bucket.Delete(c.t.Context(), command[2]))
}

func TestOtherMessageIDsAreRefusedWithAFix(t *testing.T) {
	t.Parallel()
	rename := func(c *changing, to string) {
		c.exec("ALTER TABLE " + c.table + " RENAME TO " + to)
		c.edit("public."+c.table, "public."+to)
		c.table = to
	}
	inBothKinds(t, "table renamed back", "mark", nil, func(c *changing) {
		env.Stop(c.t, c.bridge)
		rename(c, "events")
		c.write()
		c.refused("outboxes[].table: public.outbox")
		rename(c, "outbox")
		c.bridge = c.Start(c.t)
		if !c.Mode.Polls() {
			run(c.t, c.System, 0, "verify") // waits until the rows are parked
			run(c.t, c.System, 0, "parked", "retry", "--all")
		}
		c.awaitStored()
		c.requireNoCost()
	})
	inBothKinds(t, "schema renamed by the guide", "", nil, func(c *changing) {
		env.Stop(c.t, c.bridge)
		c.exec("ALTER SCHEMA public RENAME TO shop")
		c.edit("public.", "shop.")
		c.table = "shop.outbox"
		c.write()
		c.allow(c.refused("outboxes[].table: public.outbox"))
		c.start()
		run(c.t, c.System, 0, "recover", "--yes", "--dismiss")
		c.requireNoCost()
	})
	inBothKinds(t, "id renamed, and replaced by the guide", "", nil, func(c *changing) {
		env.Stop(c.t, c.bridge)
		c.exec("ALTER TABLE outbox RENAME id TO number")
		c.edit("columns: {", "columns: {id: number, ")
		c.start()
		c.requireNoCost()
		env.Stop(c.t, c.bridge)
		c.exec("DELETE FROM outbox")
		c.edit("id: number", "id: other")
		c.allow(c.refused("outboxes[].columns.id: number"))
		c.start()
		c.requireNoCost()
	})
	inBothKinds(t, "source renamed", "mark", nil, func(c *changing) {
		env.Stop(c.t, c.bridge)
		c.edit("name: app", "name: shop")
		c.says(2, "source: {name: app}", "run")
		c.PG.Stop(c.t, testkit.Immediate)
		c.PG.Start(c.t)
		refusal := c.says(2, "source: {name: app}", "recover", "--yes")
		if c.Mode.Polls() {
			c.allow(refusal)
			c.says(2, "tidegate accept --yes", "run")
			run(c.t, c.System, 0, "accept", "--yes")
			c.start()
			c.requireEachOnce()
		}
	})
}
