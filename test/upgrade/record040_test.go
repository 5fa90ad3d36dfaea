//go:build upgrade && record

package upgrade_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestRecordRelease040 writes the fixtures with the released program: make test-upgrade FLAGS='-tags upgrade,record -run TestRecordRelease040'.
func TestRecordRelease040(t *testing.T) {
	released := release040.program(t, "tidegate")
	t.Run("boundaries", func(t *testing.T) {
		earlier := strings.NewReplacer("[NEW, OTHER]", "[NEW]", "  - {table: public.added, order_by: id}\n", "").Replace(boundaryConfig)
		s := &installation{system: newSystem(t, "wal", earlier), kind: "wal"}
		s.nats.Stream(t, jetstream.StreamConfig{Name: stream, Subjects: []string{"outbox.>"}, MaxMsgs: 10, MaxAge: 24 * time.Hour, Duplicates: duplicateWindow})
		s.createBoundaryOutboxes()
		s.exec(`INSERT INTO listed (event_type, status) VALUES ('unsent', 'FAILED'), ('relayed', 'SENT');
			INSERT INTO bounded (event_type, status) VALUES ('unsent', 'FAILED');
			INSERT INTO bounded (event_type, status) SELECT 'relayed', 'SENT' FROM generate_series(1, 2500);
			INSERT INTO added (event_type) VALUES ('unsent');
			INSERT INTO early (id, event_type) VALUES (1, 'sent'); INSERT INTO late (id, event_type) VALUES (100, 'unsent');` + attachEarly)
		s.advanceTo(takeoverXID)
		bridge := s.run(released)
		s.exec("INSERT INTO widened (event_type, status) VALUES ('unsent', 'OTHER'); INSERT INTO listed (event_type) VALUES ('sent')")
		s.awaitEventTypes("listed", "sent")
		env.Stop(t, bridge)

		s.exec("ALTER PUBLICATION tidegate ADD TABLE added; DELETE FROM bounded WHERE id > 2;" + attachLate)
		s.configure("wal", s.url, boundaryConfig)
		bridge = s.run(released)
		for _, table := range []string{"bounded", "widened", "added"} {
			s.exec("INSERT INTO " + table + " (event_type) VALUES ('sent')")
		}
		for _, table := range boundaryOutboxes {
			s.awaitEventTypes(table, "sent")
		}
		testkit.Eventually(t, timeout, func() bool {
			return strings.Contains(string(s.entry(boundaryRecord).Data), `"unsent":true`)
		}, "the partition is examined")
		env.Stop(t, bridge)
		s.save("boundaries", state{Streams: s.savedStreams()}, "listed", "bounded", "widened", "early", "late", "added", "catalog_ids")
	})

	t.Run("dismissal", func(t *testing.T) {
		s := &installation{system: newSystem(t, "poll", dismissalConfig), kind: "poll"}
		s.exec(dismissalTable)
		bridge := s.run(released)
		s.exec(`INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, status, created_at)
			VALUES ('order', '1', 'dismissed', 'SENT', '2020-01-01'), ('order', '1', 'first', NULL, '2020-02-01')`)
		s.awaitTrue("SELECT count(status) = 2 FROM serial_outbox")
		s.checkEnd(s.start(released, "verify"), 3, "missing 1 ")
		s.command(released, "recover", "--yes", "--dismiss")
		s.awaitEventTypes("1", "first")
		env.Stop(t, bridge)
		s.save("dismissal", state{Streams: s.savedStreams()}, "serial_outbox")
	})

	t.Run("filter", func(t *testing.T) {
		s := newSystem(t, "wal", filterConfig)
		s.exec(filterTable)
		s.exec("INSERT INTO boats VALUES (1, 'Ada', 'listed', NULL), (2, 'Ben', 'sold', NULL), (3, 'Cem', 'draft', NULL), (4, 'Dana', 'listed', now())")
		bridge := s.start(released, "run")
		bridge.WaitLog(t, timeout, "existing rows copied")
		s.limitMessages(maxMessage)
		s.exec("UPDATE boats SET state = 'listed', name = repeat('x', $1) WHERE id = 3", maxMessage)
		testkit.Eventually(t, timeout, func() bool { return len(s.listed(released, "parked")) == 1 }, "a change is parked")
		env.Stop(t, bridge)
		s.limitMessages(-1)
		s.save("filter", state{Parked: s.shown(released), Streams: s.savedStreams()}, "boats")
	})

	t.Run("places", func(t *testing.T) {
		s := &installation{system: newPlacesSystem(t), kind: "poll"}
		s.exec(`INSERT INTO features (geom) VALUES ('SRID=4326;POINT(13 52)'), ('SRID=4326;LINESTRING(13 52, 14 52, 14 54)'),
			('SRID=4326;POLYGON((178 10, -179 10, -179 12, 178 10))')`)
		s.migrate(released, "capture", "public.features")
		s.exec(`INSERT INTO feature_outbox (feature_id, feature_version, event_type, previous_place)
			SELECT 4, 2, 'removed', tidegate.place(ST_Transform(geom, 3857)) FROM features WHERE id = 2; DELETE FROM features`)
		s.run(released)
		s.awaitTrue("SELECT count(published_at) = 4 FROM feature_outbox")
		streams := slices.DeleteFunc(s.savedStreams(), func(saved savedStream) bool { return saved.Config.Name != stream })
		s.save("places", state{Streams: streams}, "feature_outbox")
	})
}
