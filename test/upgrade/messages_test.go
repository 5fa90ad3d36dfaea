//go:build upgrade

package upgrade_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// existingTables have columns that later programs have learned to read, but that these configurations do not name.
const existingTables = `
CREATE TABLE outboxevent (id uuid PRIMARY KEY, aggregatetype varchar(255), aggregateid varchar(255), type varchar(255), "timestamp" timestamp,
	payload varchar(8000), tracingspancontext varchar(256), seq bigserial, published_at timestamptz);
CREATE TABLE "Renamed" ("No" bigserial PRIMARY KEY, kind char(8), "key.id" text, what text, body bytea, meta json, trace text, revision int,
	at timestamp, status text DEFAULT 'done', topic text DEFAULT 'a.b', published_at timestamptz);
CREATE TABLE samples AS SELECT * FROM (VALUES
	(1, '4711', '{"total": 1.50,  "id":"x"}', '{"Tenant": "acme", "Note": " Zürich\n"}', '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01',
		'POINT(13.405 52.525)'),
	(2, 'eu.west 1', '"text"', '{}', 'invalid', 'LINESTRING(179 -17, -179 -16)'),
	(3, '$*>%東京', 'null', NULL, '', 'POLYGON((13 52, 14 52, 14 53, 13 52))'),
	(4, 'all', NULL, '{"tracestate": "a=b"}', NULL, 'POINT EMPTY')
) AS v (n, name, body, headers, trace, shape);
INSERT INTO features (id, geom) SELECT n, ST_GeomFromText(shape, 4326) FROM samples;
DELETE FROM feature_outbox`

const existingOutboxes = `
outboxes:
  - {table: public.outbox}
  - {table: public.outboxevent, subject: "debezium.{aggregate_type}"}
  - table: public.Renamed
    subject: "renamed.{partition:16}.{aggregate_type}.{event_type}.{aggregate_id}"
    columns: {id: "No", aggregate_type: kind, aggregate_id: key.id, event_type: what, payload: body, headers: meta, traceparent: trace,
      version: revision, created_at: at}
  - {table: public.feature_outbox, kind: feature, feature: {table: public.features}, tiles: {zooms: [12]}}
`

// insertSamples writes rows that become sampleMessages messages. One feature has left its cell, and has two.
const (
	sampleMessages = 17
	insertSamples  = `
INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, traceparent)
	SELECT 'shop.order', name, 'order.placed', body::jsonb, headers::jsonb, trace FROM samples;
INSERT INTO outboxevent SELECT gen_random_uuid(), name, n, 'Placed', now(), body, E'#Thu Jan 15\ntraceparent=' || trace || E'\n' FROM samples;
INSERT INTO "Renamed" (kind, "key.id", what, body, meta, trace, revision, at)
	SELECT 'order', name, 'order.placed', convert_to(body, 'UTF8') || '\x00ff', headers::json, trace, nullif(n, 4), now() FROM samples;
INSERT INTO feature_outbox (feature_id, feature_version, event_type, previous_place)
	SELECT id, version, 'moved', CASE id WHEN 1 THEN '{4326,10,50,10,50,10,50}'::float8[] END FROM features`
)

// Both programs publish the same rows, each to a server of its own. With a slot, half of the rows are in the first copy.
func TestExistingConfigurationsGiveTheSameMessages(t *testing.T) {
	t.Parallel()
	eachRelease(t, since(t, format2), func(t *testing.T, from release, kind string) {
		url := testkit.Postgres(t).Database(t)
		old, today := newTwin(t, from.program(t, "tidegate"), "old", kind, url), newTwin(t, testkit.Binary(t), "today", kind, url)
		old.command(old.program, "migrate", "up")
		old.exec(existingTables)
		for round := 1; round <= 2; round++ {
			old.exec(insertSamples)
			since := testkit.Value[string](t, url, "SELECT now()::text")
			want := old.publish(round * sampleMessages)
			for _, table := range []string{"outbox", "outboxevent", `"Renamed"`, "feature_outbox"} {
				old.exec("UPDATE "+table+" SET published_at = NULL WHERE published_at > $1::text::timestamptz", since)
			}
			got := today.publish(round * sampleMessages)
			for id := range want {
				if got[id] != want[id] {
					t.Errorf("%s differs\n  today: %s\n%s: %s", id, got[id], from.commit, want[id])
				}
			}
		}
	})
}

// twin is one of two programs that read the same tables.
type twin struct {
	*installation
	program *testkit.Program
}

func newTwin(t *testing.T, p *testkit.Program, slot, kind, url string) twin {
	server := testkit.NATS(t, testkit.NATSBridgeUser("permissions: {}"))
	s := &system{TB: t, url: url, nats: server, js: server.JetStream(t)}
	s.configure(kind, url, existingOutboxes)
	if kind == "wal" {
		s.config += "slot: {snapshot: publish, name: " + slot + "}\n"
	}
	return twin{&installation{system: s, kind: kind}, p}
}

// publish runs the bridge until the stream has n messages, and returns the subject, headers and body of each by its id.
func (s twin) publish(n int) map[string]string {
	s.Helper()
	bridge := s.run(s.program)
	testkit.Eventually(s, timeout, func() bool { return s.lastSequence() >= uint64(n) }, "%d messages are stored", n)
	env.Stop(s, bridge)
	all, stored, last := map[string]string{}, s.stream(stream), s.lastSequence()
	for i := range last {
		m, err := stored.GetMsg(s.Context(), i+1)
		must(s, err)
		for name := range m.Header {
			if strings.HasPrefix(name, "Nats-") && name != "Nats-Msg-Id" { // batches and stream sequences differ from run to run
				delete(m.Header, name)
			}
		}
		all[m.Header.Get("Nats-Msg-Id")] = fmt.Sprintf("%s %q %q", m.Subject, m.Header, m.Data)
	}
	if len(all) != n || last != uint64(n) {
		s.Fatalf("%s stored %d messages with %d ids, want %d", s.program.Path(), last, len(all), n)
	}
	return all
}
