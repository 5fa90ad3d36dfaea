package console_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX}]
outboxes:
  - {table: public.outbox, subject: "outbox.{aggregate_type}.{aggregate_id}"}
  - {table: public.feature_outbox, kind: feature, subject: "geo.{collection}.{event_type}.{h3}", feature: {table: public.features}}
nats: {url: "{{.NATS}}"}
`

// maxMessage is the largest message of the stream, in bytes. A larger row is parked.
const maxMessage = 4000

// system is a source, a bridge and its console.
type system struct {
	url             string // of the source's database
	nats            *testkit.NATSServer
	bridge, console *testkit.Process
	address         string // of the console, with its token
}

// newSystem starts everything. The console gets the flags.
func newSystem(t *testing.T, flags ...string) *system {
	t.Helper()
	return newSystemWith(t, config, flags...)
}

func newSystemWith(t *testing.T, config string, flags ...string) *system {
	t.Helper()
	s := &system{url: testkit.SharedPostgres(t).Database(t), nats: testkit.NATS(t)}
	if _, err := migrations.Up(t.Context(), s.url, migrations.Options{RequirePostGIS: true}); err != nil {
		t.Fatal(err)
	}
	s.limitMessages(t, maxMessage)
	text, program := testkit.ConfigText(t, config, map[string]string{"PG": s.url, "NATS": s.nats.URL()}), testkit.PlainBinary(t)
	s.bridge = program.Start(t, testkit.Call{Args: []string{"run"}, Config: text})
	s.bridge.WaitReady(t, time.Minute)
	s.console = program.Start(t, testkit.Call{
		Args: append([]string{"console", "--bridge", strings.TrimPrefix(s.bridge.URL(""), "http://")}, flags...), Config: text,
	})
	s.address = printedAddress(t, s.console)
	return s
}

// printedAddress waits until a program has printed the address of its console.
func printedAddress(t *testing.T, p *testkit.Process) (address string) {
	t.Helper()
	p.WaitLog(t, time.Minute, "?token=")
	testkit.Eventually(t, time.Second, func() bool { // until the line is complete
		address = regexp.MustCompile(`http://\S+\?token=\S+\s`).FindString(p.Log())
		return address != ""
	}, "the console prints its address")
	return strings.TrimSpace(address)
}

// limitMessages creates the stream, or changes the size of its largest message.
func (s *system) limitMessages(t *testing.T, size int32) {
	t.Helper()
	s.updateStream(t, jetstream.StreamConfig{MaxMsgSize: size})
}

// updateStream creates the stream, or changes it.
func (s *system) updateStream(t *testing.T, c jetstream.StreamConfig) {
	t.Helper()
	c.Name, c.Subjects = "OUTBOX", []string{"outbox.>", "geo.>"}
	if _, err := s.nats.JetStream(t).CreateOrUpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// insertOrder writes an event about an order.
func (s *system) insertOrder(t *testing.T, id, kind, payload string) {
	t.Helper()
	testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, $2, $3::text::jsonb)", id, kind, payload)
}

// parkOrder writes an event about an order, with a payload that is too large to be published, and waits until it is parked.
func (s *system) parkOrder(t *testing.T, id string, size int) {
	t.Helper()
	s.insertOrder(t, id, "OrderScanned", `"`+strings.Repeat("x", size)+`"`)
	s.bridge.WaitLog(t, time.Minute, testkit.Value[string](t, s.url, "SELECT id::text FROM outbox ORDER BY seq DESC LIMIT 1"))
}

// insertFeature writes a feature and its event.
func (s *system) insertFeature(t *testing.T, id int, lon, lat float64) {
	t.Helper()
	testkit.Exec(t, s.url, `WITH f AS (INSERT INTO features (id, geom, version) VALUES ($1, ST_SetSRID(ST_MakePoint($2, $3), 4326), 1) RETURNING id)
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, 1, 'created' FROM f`, id, lon, lat)
}
