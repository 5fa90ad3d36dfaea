package records_test

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	withSlot = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX}, {name: OTHER}]
outboxes:
  - {table: public.outbox, stream: OUTBOX, published: sent_at}
  - {table: public.other, stream: OTHER, subject: 'other.{aggregate_id}', published: sent_at}
`
	tables = `
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1', event_type text DEFAULT 'made',
	payload jsonb DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now(), sent_at timestamptz);
CREATE TABLE other (LIKE outbox INCLUDING ALL)`
)

var withPolling = strings.Replace(withSlot, "{name: app}", "{name: app, kind: poll}", 1)

// scene is a source with two outboxes, whose records the test writes. No bridge runs.
type scene struct {
	records.Writer
	t             *testing.T
	source        *source.Source
	outbox, other *source.Outbox
	url           string
	sql           *pgx.Conn
	conn          *publish.Conn
	kv            jetstream.KeyValue
}

// newScene returns a scene that cannot reach its database.
func newScene(t *testing.T, config string) *scene {
	t.Helper()
	t.Parallel()
	return open(t, config, "postgres://gate@127.0.0.1:1/app")
}

func newSceneWithTables(t *testing.T, config string) *scene {
	t.Helper()
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, tables)
	s := open(t, config, url)
	s.sql = testkit.Connect(t, url)
	return s
}

func open(t *testing.T, config, url string) *scene {
	t.Helper()
	s := &scene{t: t, url: url}
	src, err := source.New(inprocess.Load(t, config, map[string]string{"PG": url, "NATS": testkit.NATS(t).URL()}), slog.New(slog.DiscardHandler))
	s.must(err)
	s.conn, err = src.DialNATS(t.Context(), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.conn.Close)
	_, err = s.conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
	s.kv, err = s.conn.JetStream().KeyValue(t.Context(), publish.ParkedBucket)
	s.must(err)
	s.source = src
	s.Writer, s.outbox, s.other = records.Of(src, s.conn).Under(slotlock.None), src.Outboxes[0], src.Outboxes[1]
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) put(key, value string) {
	s.t.Helper()
	_, err := s.kv.PutString(s.t.Context(), key, value)
	s.must(err)
}

// stored returns the value of a key, or "absent".
func (s *scene) stored(key string) string {
	s.t.Helper()
	m, err := s.conn.Get(s.t.Context(), key)
	s.must(err)
	if !kvrecord.Exists(m) {
		return "absent"
	}
	return string(m.Data)
}

func (s *scene) wantDamaged(err error, key string) {
	s.t.Helper()
	if damaged := kvrecord.Damage(err); damaged == nil || damaged.Key != key {
		s.t.Fatalf("the error is %v, want one about damaged key %s", err, key)
	}
}

// follow runs the command of the program nats that the hint of an error has.
func (s *scene) follow(err error) {
	s.t.Helper()
	command := regexp.MustCompile(`nats kv (put|del) tidegate_parked ([^ ;]+)(?: '(.*)')?`).FindStringSubmatch(exitcode.Hint(err))
	switch {
	case command == nil:
		s.t.Fatalf("the hint of %v has no command: %s", err, exitcode.Hint(err))
	case command[1] == "put":
		s.put(command[2], command[3])
	default:
		s.must(s.kv.Delete(s.t.Context(), command[2]))
	}
}

func TestNoDamagedRecordIsTakenForAnAbsentOne(t *testing.T) {
	s := newScene(t, withSlot)
	ctx := t.Context()
	errOf := func(_ any, err error) error { return err }
	for _, c := range []struct {
		key string
		// legal is a value that releases write, although it is damage to other records.
		legal string
		read  func() error
	}{
		{parking.BoundaryKey("app", "public.outbox"), "-", func() error { return errOf(s.ReadBoundary(ctx, s.outbox)) }},
		{parking.VerifiedKey("app", "public.outbox"), "-", func() error { return errOf(s.ReadBoundary(ctx, s.outbox)) }},
		{parking.TakeoverKey("app", "public.outbox"), "-", func() error { return errOf(s.Takeover(ctx, s.outbox)) }},
		{parking.IDsKey("app", "public.outbox"), "-", func() error { return errOf(s.StoredIDs(ctx, s.outbox)) }},
		{parking.GapKey("app"), "", func() error { return errOf(s.ReadGap(ctx)) }},
		{parking.PolledKey("app"), "", func() error { return errOf(s.NeverPolled(ctx)) }},
		{parking.MappingKey("app", "public.outbox"), "-", func() error { return errOf(s.PolledWith(ctx, "public.outbox")) }},
		{parking.StreamRecordKey("app", "OUTBOX"), "-", func() error { return errOf(s.MarkOf(ctx, "app", "OUTBOX")) }},
		{parking.ConsumersKey("app"), "null", func() error { return errOf(records.ReadConsumers[map[string]struct{}](ctx, s.Store)) }},
	} {
		for _, value := range []string{"garbage", `{"why":"the slot w`, "[1]", "", "null"} {
			s.put(c.key, value)
			if value == c.legal {
				s.must(c.read())
			} else {
				s.wantDamaged(c.read(), c.key)
			}
		}
		s.must(s.kv.Delete(ctx, c.key))
		s.must(c.read())
	}
}

func TestEmptiedRecordOfVerificationIsNotDamaged(t *testing.T) {
	s := newScene(t, withSlot)
	const table = "public.outbox"
	for _, next := range []records.Verified{{Found: 1}, {}, {Watched: records.Watched{IDs: []string{}}}} {
		s.must(s.ChangeVerified(t.Context(), table, func(records.Verified) records.Verified { return next }))
		_, err := s.ReadVerified(t.Context(), table)
		s.must(err)
	}

	key := parking.VerifiedKey("app", table)
	s.put(key, `{"other":1}`)
	_, err := s.ReadVerified(t.Context(), table)
	s.wantDamaged(err, key)
}

func TestDamagedRecordOfConsumersIsBegunAnew(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(parking.ConsumersKey("app"), "garbage")
	s.must(records.WriteConsumers[map[string]int](t.Context(), s.Writer, nil))
	_, err := records.ReadConsumers[map[string]int](t.Context(), s.Store)
	s.must(err)
}

func TestPolledSourceStaysPolledAfterTheStepForItsDamagedRecord(t *testing.T) {
	s := newScene(t, withPolling)
	key := parking.PolledKey("app")
	s.must(s.MarkPolled(t.Context()))
	if s.stored(key) != "" {
		t.Errorf("the record is %q, and releases store none", s.stored(key))
	}
	s.put(key, "garbage")
	s.follow(s.CheckKind(t.Context()))
	if never, err := s.NeverPolled(t.Context()); never || err != nil {
		t.Errorf("never polled: %t, %v", never, err)
	}
	s.put(key, `{"version":3}`)
	if err := s.CheckPolledFormat(t.Context()); err == nil || kvrecord.Damage(err) != nil {
		t.Errorf("a newer format: %v", err)
	}
}
