package poller_test

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

const sameRowsConfig = `
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
streams: [{name: OUTBOX}]
outboxes:
- {table: public.outbox, stream: OUTBOX}
- {table: public.notes, stream: OUTBOX}
- table: public.mapped
  stream: OUTBOX
  columns:
    id: Id
    aggregate_id: {column: content, path: Value.order, default: none}
    payload: {column: content, path: Value}
    headers: {column: content, path: Headers}
    created_at: added
  subject: "mapped.{column:topic...}"
  headers: {Retries: retries}
  only: {version: v1}
  order_by: [added, Id]
  published: {column: status, pending: Scheduled, done: Succeeded}
  format: cloudevents
- {table: public.feature_outbox, stream: OUTBOX, kind: feature, feature: {table: public.features}}
`

const notesTable = `CREATE TABLE notes (id bigint, seq bigint GENERATED ALWAYS AS IDENTITY UNIQUE, aggregate_type text NOT NULL DEFAULT 'note',
	aggregate_id text NOT NULL, event_type text NOT NULL, payload text, created_at timestamptz, published_at timestamptz, PRIMARY KEY (id, created_at));
CREATE TABLE mapped ("Id" text PRIMARY KEY, version text, topic text DEFAULT 'shop.order placed', content text, retries int DEFAULT 3,
	added bigint DEFAULT 1767225600123, status text DEFAULT 'Scheduled')`

// sameRows inserts sameRowsCount rows. Feature 5 is larger than a message, and two notes have the id 4.
const (
	sameRowsCount = 19
	sameRows      = `
INSERT INTO features (id, version, geom) OVERRIDING SYSTEM VALUE VALUES
	(1, 1, ST_Point(10, 50, 4326)), (2, 2, ST_Buffer(ST_Point(20, 50, 4326), 0.5)), (5, 1, ST_Buffer(ST_Point(30, 50, 4326), 0.5, 15000));
INSERT INTO feature_outbox (id, created_at, feature_id, feature_version, event_type, previous_place)
	SELECT md5(v::text)::uuid, '2026-01-01Z', * FROM (VALUES (1, 1, 'created', NULL::float8[]), (2, 1, 'created', NULL), (2, 2, 'moved', NULL),
	(3, 1, 'created', NULL), (3, 2, 'deleted', NULL), (3, 3, 'moved', '{4326,1.1,2.7182818284590452,1,2,3,4}'),
	(4, 1, 'moved', '{3857,1,2,1,2,1,2}'), (5, 1, 'created', NULL)) v;
INSERT INTO outbox (id, created_at, aggregate_type, aggregate_id, event_type, aggregate_version, traceparent, headers, payload)
	SELECT md5(v::text)::uuid, '2026-01-01Z', 'order', * FROM (VALUES
	('traced', 'placed', 7, '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01', '{"Schema-Version": "2"}'::jsonb, 'null'::jsonb),
	('a b', 'placed', 0, '', '{}', '{"a": [1, 2.50]}'), ('ö', 'paid', NULL, NULL, NULL, NULL)) v;
INSERT INTO mapped ("Id", version, content) VALUES ('a', 'v1', '{"Headers": {"Hops": 1, "None": null}, "Value": {"order": 7}}'),
	('b', 'v1', '{"Headers": [], "Value": {"order": 7, "total": 2.50}}'), ('c', 'v2', '{'), ('d', 'v1', '{"Headers": {}, "Value": {}}');
INSERT INTO notes (id, created_at, aggregate_id, event_type, payload) VALUES (1, '2026-01-01Z', 'a', 'written', ''),
	(2, '2026-01-01Z', 'a', 'written', NULL), (3, '2026-01-01Z', '', '', 'no names'),
	(4, '2026-01-01Z', 'b', 'written', 'first'), (4, '2026-01-02Z', 'b', 'written', 'second')`
)

// However a row reaches the stream, its message has the same id, subject, headers and body.
func TestSameRowsGiveTheSameMessages(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	want := newSameRowsEnv(t, "slot").live()
	for _, text := range []string{
		"Tidegate-Version: 7\n", "traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\n", "Schema-Version: 2\n",
		`"bbox":[1,2,3,4]`, "omitted_too_large", "mapped.shop.order%20placed\n", "Hops: 1\n", "Retries: 3\n", "ce-specversion: 1.0\n",
	} {
		if !strings.Contains(strings.Join(slices.Collect(maps.Values(want)), "\n"), text) {
			t.Errorf("no message has %s", text)
		}
	}
	for name, way := range map[string]func(*sameRowsEnv) map[string]string{
		"slot/copy": (*sameRowsEnv).copied, "slot/release": (*sameRowsEnv).released, "slot/repair": (*sameRowsEnv).repaired,
		"mark/live": (*sameRowsEnv).live, "mark/release": (*sameRowsEnv).released, "mark/repair": (*sameRowsEnv).repaired,
		"delete/live": (*sameRowsEnv).live, "delete/release": (*sameRowsEnv).released, "slot/explain": (*sameRowsEnv).explained,
	} {
		t.Run(name, func(t *testing.T) {
			kind, _, _ := strings.Cut(name, "/")
			if kind == "delete" || name == "mark/repair" { // they read rows as mark and slot/repair do
				testkit.Long(t)
			}
			t.Parallel()
			for id, got := range way(newSameRowsEnv(t, kind)) {
				if got != want[id] {
					t.Errorf("got\n%.1500s\nlive from a slot\n%.1500s", got, want[id])
				}
			}
		})
	}
}

// The duplicate window is two minutes. The second event must not wait for it, and consumers must not take it for the first.
func TestReusedUUIDGetsASuffix(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"slot", "mark", "delete"} {
		t.Run(kind, func(t *testing.T) {
			if kind != "delete" { // test/proof reuses an id with a slot and with marks
				testkit.Long(t)
			}
			t.Parallel()
			e := newSameRowsEnv(t, kind)
			e.run()
			for n := range 3 {
				testkit.Exec(t, e.URL, fmt.Sprintf(`DELETE FROM outbox;
					INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES (md5('')::uuid, 'order', 'a', '%d')`, n))
				testkit.Eventually(t, time.Minute, func() bool { return len(e.messages("")) == n+1 }, "event %d is stored under an id of its own", n)
			}
		})
	}
}

// sameRowsEnv takes sameRows to a stream. Its methods return messages as text, by message id.
type sameRowsEnv struct {
	*pollEnv
	kind, config string
}

// newSameRowsEnv returns a sameRowsEnv for a kind: slot, or polling with mark or delete.
func newSameRowsEnv(t *testing.T, kind string) *sameRowsEnv {
	t.Helper()
	url := testkit.SharedPostgres(t).DatabaseFrom(t, env.MigratedWithPostGIS)
	testkit.Exec(t, url, notesTable)
	config := sameRowsConfig + "source: {name: app, kind: poll}\npoll: {published: " + kind + "}\n"
	if kind == "slot" {
		config = sameRowsConfig + "source: {name: app}\nslot: {snapshot: publish, name: " + testkit.Value[string](t, url, "SELECT current_database()::text") + "}\n"
	}
	return &sameRowsEnv{pollEnv: newPollEnvFor(t, url, config), kind: kind, config: config}
}

// run starts a bridge, and waits until later rows are not part of its first copy.
func (e *sameRowsEnv) run() {
	e.start(e.config)
	testkit.Eventually(e.t, time.Minute, func() bool {
		_, err := e.JS.Stream(e.t.Context(), "OUTBOX")
		return err == nil && (e.kind != "slot" || testkit.Value[bool](e.t, e.URL,
			"SELECT count(*) > 0 FROM pg_replication_slots WHERE database = current_database() AND active AND confirmed_flush_lsn IS NOT NULL"))
	}, "the bridge runs")
}

func (e *sameRowsEnv) live() map[string]string {
	e.run()
	testkit.Exec(e.t, e.URL, sameRows)
	return e.await("", func() {})
}

func (e *sameRowsEnv) copied() map[string]string {
	testkit.Exec(e.t, e.URL, sameRows)
	e.run()
	return e.await("", func() {})
}

func (e *sameRowsEnv) released() map[string]string {
	e.run()
	e.editStream(func(c *jetstream.StreamConfig) { c.MaxMsgSize = 10 })
	testkit.Exec(e.t, e.URL, sameRows)
	isParked := func(r *parking.Row) bool { return r.State == parking.Parked }
	const aggregates = 13
	testkit.Eventually(e.t, time.Minute, func() bool {
		return len(slices.DeleteFunc(env.Parked(e.t, e.NATS.URL(), "app"), func(r *parking.Row) bool { return !isParked(r) })) >= aggregates
	}, "a row of each aggregate is parked")
	e.editStream(func(c *jetstream.StreamConfig) { c.MaxMsgSize = -1 })
	return e.await("", func() {
		if slices.ContainsFunc(env.Parked(e.t, e.NATS.URL(), "app"), isParked) {
			env.RequestParked(e.t, e.NATS.URL(), "app", parking.Retry, isParked)
		}
	})
}

// repaired requests all rows as tidegate verify --repair does, until the stream has forgotten their ids.
func (e *sameRowsEnv) repaired() map[string]string {
	e.run()
	// Before the first message: a server that holds ids already may keep its timer for the old window.
	e.editStream(func(c *jetstream.StreamConfig) { c.Duplicates = 100 * time.Millisecond })
	testkit.Exec(e.t, e.URL, sameRows)
	keys := map[string][]string{}
	for text := range e.await("", func() {}) {
		if id, _ := event.ParseMsgID(text); !id.Left {
			keys[id.Table] = append(keys[id.Table], id.Key)
		}
	}
	conn, err := publish.Connect(e.t.Context(), publish.Config{Name: "operator", URL: e.NATS.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	e.check(err)
	defer conn.Close()
	asked, err := parking.Publishing(e.t.Context(), conn, "app")
	e.check(err)
	stream, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	e.check(err)
	state := stream.CachedInfo().State
	compared := &parking.StreamEnd{Seq: state.LastSeq, StoredAt: state.LastTime} // as if a comparison had not found the first messages
	return e.await(event.LateRepair, func() {
		for table := range keys {
			e.check(asked.Next(e.t.Context(), parking.Request{Action: parking.Publish, Table: table, Keys: keys[table], Late: event.LateRepair, Compared: compared}))
			e.check(asked.Wait(e.t.Context(), nil))
			if len(asked.Refused) > 0 {
				e.t.Fatalf("refused: %v", asked.Refused)
			}
		}
	})
}

func (e *sameRowsEnv) explained() map[string]string {
	src, err := source.New(e.load(e.config), slog.New(slog.DiscardHandler))
	e.check(err)
	all := map[string]string{}
	for text := range e.live() {
		id, _ := event.ParseMsgID(text)
		x, err := explain.Row(e.t.Context(), src, id.Table+":"+event.KeyID(id.Key))
		e.check(err)
		if x.Refused != "" {
			e.t.Errorf("%s is refused: %s", text, x.Refused)
			continue
		}
		header := nats.Header{}
		for _, h := range x.Message.Headers {
			header.Add(h.Name, h.Value)
		}
		all[x.MsgID] = messageText(x.Message.Subject, header, x.Message.Body)
	}
	return all
}

// await repeats step until messages returns one for every row.
func (e *sameRowsEnv) await(late string, step func()) (all map[string]string) {
	e.t.Helper()
	testkit.Eventually(e.t, time.Minute, func() bool {
		step()
		all = e.messages(late)
		return len(slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(id string) bool { return strings.HasSuffix(id, event.LeftMark) })) == sameRowsCount
	}, "every row is stored")
	return all
}

// messages returns the messages with a value of Tidegate-Late, or all if late is empty.
func (e *sameRowsEnv) messages(late string) map[string]string {
	st, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	e.check(err)
	all := map[string]string{}
	for seq := range st.CachedInfo().State.LastSeq {
		m, err := st.GetMsg(e.t.Context(), seq+1)
		e.check(err)
		if late == "" || m.Header.Get(event.HeaderLate) == late {
			all[m.Header.Get(event.HeaderMsgID)] = messageText(m.Subject, m.Header, m.Data)
		}
	}
	return all
}

// messageText leaves out the headers that say how a message came to the stream.
func messageText(subject string, header nats.Header, body []byte) string {
	lines := []string{subject}
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if name != event.HeaderPosition && name != event.HeaderCommittedAt && name != event.HeaderLate && (name == event.HeaderMsgID || !strings.HasPrefix(name, "Nats-")) {
			lines = append(lines, name+": "+strings.Join(header[name], ", "))
		}
	}
	return strings.Join(append(lines, string(body)), "\n")
}

func (e *sameRowsEnv) editStream(edit func(*jetstream.StreamConfig)) {
	st, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	e.check(err)
	config := st.CachedInfo().Config
	edit(&config)
	_, err = e.JS.UpdateStream(e.t.Context(), config)
	e.check(err)
}

func (e *sameRowsEnv) check(err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}
