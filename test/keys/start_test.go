package keys_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	plainTables = `
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text, event_type text DEFAULT 'made', payload text,
	created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
CREATE TABLE notes (id int PRIMARY KEY, body text);`

	// These are parts of a configuration for plainTables.
	outbox = "\noutboxes: [{table: public.outbox, subject: \"event.{aggregate_id}\"}]\n"
	notes  = "\ntables: [{table: public.notes, columns: [body], subject: \"note.{aggregate_id}\"}]\n"
	events = "\nsource: {name: shop}\nstreams: [{name: EVENTS}]\n"
)

// plainScene has plainTables, with the rows that some SQL inserts.
func plainScene(t *testing.T, rows string) *scene {
	t.Helper()
	return newScene(t, testkit.SharedPostgres(t).PlainDatabase(t), plainTables+rows)
}

func (s *scene) start(text string) *inprocess.Bridge {
	s.Helper()
	return inprocess.Start(s.T, s.config(text, nil))
}

func (s *scene) records(text string) records.Store {
	s.Helper()
	src, err := source.New(s.config(text, nil), slog.New(slog.DiscardHandler))
	s.must(err)
	return records.Of(src, s.connect())
}

// plan returns the plan of tidegate recover. The caller closes it.
func (s *scene) plan(text string) *recovery.Recovery {
	s.Helper()
	r, err := recovery.Read(s.Context(), s.config(text, nil), slog.New(slog.NewTextHandler(s.Output(), nil)), recovery.Options{
		Timeout: testkit.Patience(timeout), Progress: func(missing.Progress) {}, OnPlan: func() {}, OnDone: func(incident.Step, *recovery.Result) {},
	})
	s.must(err)
	return r
}

// state returns what tidegate recover finds.
func (s *scene) state(text string) incident.State {
	s.Helper()
	r := s.plan(text)
	defer r.Close()
	return r.State
}

func TestAStreamIsNotCreatedIfThatIsForbidden(t *testing.T) {
	t.Parallel()
	s := plainScene(t, "")
	err := s.start("source: {name: shop, kind: poll}\nstreams: [{name: EVENTS, create: false}]"+outbox).Wait(t, timeout)
	if err == nil || !strings.Contains(err.Error(), "EVENTS") {
		t.Errorf("the bridge ends with %v, want an error that names the stream", err)
	}
	if _, err := s.js.Stream(t.Context(), "EVENTS"); err == nil {
		t.Error("the stream is created")
	}
}

func TestSlotCreateForbidsSlotsAndPublications(t *testing.T) {
	t.Parallel()
	const forbidden = "source: {name: shop}\nslot: {name: {{.Slot}}, create: false}\nstreams: [{name: EVENTS, create: false}]" + outbox
	s := plainScene(t, "CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root = true)")
	s.nats.Stream(t, jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"event.>", "note.>"}})

	if err := s.start(forbidden).Wait(t, timeout); !errors.As(err, new(*slot.MissingSlotError)) {
		t.Fatalf("without a slot, the bridge ends with %v", err)
	}

	s.exec("SELECT pg_create_logical_replication_slot('" + s.slot + "', 'pgoutput')")
	if err := s.start(forbidden+notes).Wait(t, timeout); !errors.As(err, new(*slot.RefusedError)) {
		t.Fatalf("without a publication for the table, the bridge ends with %v", err)
	}
	s.wantValues("SELECT pubname::text FROM pg_publication", "tidegate")

	s.stop(s.stream(s.config(forbidden, nil)))
	s.exec("DROP PUBLICATION tidegate")
	found := s.state(forbidden)
	if found.Publication.SQL == "" || found.Publication.Allowed || found.Streams[0].Create {
		t.Errorf("recover has the statement %+v and the stream %+v, and may create neither", found.Publication, found.Streams[0])
	}
}

func TestSnapshotSkipLeavesOutOldRows(t *testing.T) {
	t.Parallel()
	const skips = "slot: {name: {{.Slot}}, snapshot: skip}" + events + outbox + notes
	s := plainScene(t, "INSERT INTO outbox (aggregate_id) VALUES ('old'); INSERT INTO notes VALUES (1, 'old')")
	if !s.state(skips).Unused {
		t.Error("before the first start, recover takes the old row for a sign of a loss")
	}

	bridge := s.stream(s.config(skips, nil))
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('new'); INSERT INTO notes VALUES (2, 'new')")
	s.await(bridge, "EVENTS", "event.new")
	s.await(bridge, "EVENTS", "note.2")
	s.stop(bridge)
	if len(s.messages("EVENTS")) != 2 {
		t.Errorf("want only the two new rows, have\n%s", s.text("EVENTS"))
	}
}

func TestRecoverLeavesOutTheRowsThatSnapshotSkipHasLeftOut(t *testing.T) {
	t.Parallel()
	const skips = "slot: {name: {{.Slot}}, snapshot: skip}" + events + outbox
	s := plainScene(t, "INSERT INTO outbox (aggregate_id, created_at) VALUES ('old', now() - interval '3 days')")
	bridge := s.stream(s.config(skips, nil))
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('new')")
	s.await(bridge, "EVENTS", "event.new")
	s.stop(bridge)
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('missed')")
	testkit.DropSlots(t, s.url)

	r := s.plan(skips)
	defer r.Close()
	_, err := r.Apply(t.Context())
	s.must(err)
	s.wantSubjects("EVENTS", "event.new event.missed")
}

// The default interval is longer than the timeout.
func TestTheBridgeVerifiesAtTheConfiguredInterval(t *testing.T) {
	t.Parallel()
	const verifies = "slot: {name: {{.Slot}}, verify_interval: 1s}" + events + outbox
	s := plainScene(t, "")
	bridge, recorded := s.stream(s.config(verifies, nil)), s.records(verifies)
	s.exec("INSERT INTO outbox (id, aggregate_id) VALUES (77, 'new')")
	bridge.Eventually(t, timeout, func() bool {
		verified, err := recorded.ReadVerified(t.Context(), "public.outbox")
		return err == nil && verified.After == "77"
	}, "the row is verified")
	s.stop(bridge)
}

// limitWAL sets max_slot_wal_keep_size.
func (s *scene) limitWAL(size string) {
	s.Helper()
	s.exec("ALTER SYSTEM SET max_slot_wal_keep_size = " + size)
	s.exec("SELECT pg_reload_conf()")
}

func TestALostSlotIsReplayedIfThatIsConfigured(t *testing.T) {
	t.Parallel()
	const replays = "slot: {name: {{.Slot}}, on_lost: replay}" + events + outbox
	s := newScene(t, testkit.Postgres(t).URL("postgres"), plainTables)
	bridge := s.stream(s.config(replays, nil))
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('before')")
	s.await(bridge, "EVENTS", "event.before")
	s.stop(bridge)

	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('missed')")
	s.limitWAL("0")
	testkit.Eventually(t, timeout, func() bool {
		s.exec("SELECT pg_logical_emit_message(false, 'test', ''); SELECT pg_switch_wal(); CHECKPOINT")
		return inprocess.Slots(t, s.url, "wal_status = 'lost'") == 1
	}, "the slot is lost")
	s.limitWAL("-1")

	bridge = s.start(replays)
	s.await(bridge, "EVENTS", "Tidegate-Late: replay")
	recorded := s.records(replays)
	bridge.Eventually(t, timeout, func() bool {
		gap, err := recorded.ReadGap(t.Context())
		return err == nil && gap == nil
	}, "the older rows are compared, and the gap is closed")
	s.stop(bridge)
	s.wantSubjects("EVENTS", "event.before event.missed")
}

// If rows are kept, such a row is parked, and a retry reads it from its table.
func TestADeletedRowThatIsOlderThanAMappedColumnIsPublished(t *testing.T) {
	t.Parallel()
	const before = "slot: {name: {{.Slot}}}" + events + `outboxes: [{table: public.outbox, rows: deleted, subject: "event.{aggregate_id}"`
	s := plainScene(t, "")
	s.stop(s.stream(s.config(before+"}]", nil)))
	s.exec("INSERT INTO outbox (aggregate_id) VALUES ('older'); DELETE FROM outbox")
	s.exec("ALTER TABLE outbox ADD tenant text; INSERT INTO outbox (aggregate_id, tenant) VALUES ('newer', 'acme')")

	bridge := s.start(before + ", headers: {Tenant: tenant}}]")
	s.await(bridge, "EVENTS", "Tenant: acme")
	s.await(bridge, "EVENTS", "event.older")
	s.stop(bridge)
}
