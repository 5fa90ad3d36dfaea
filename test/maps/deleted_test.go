package maps_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const deletionsConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 1h}]
outboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.features}}]
`

// The event of feature 1 is stored already, under the subject that release 0.12.0 gives it.
func TestDeletionWithoutAPlaceReachesAnAreaAndIsStoredOnce(t *testing.T) {
	t.Parallel()
	const stored, fresh = "00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002"
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			o := env.Options{Mode: mode, Config: deletionsConfig, Table: audit.FeatureOutbox(env.Source)}
			o.Migrations.CreatePostGIS = true
			s := env.New(t, o)
			s.Start(t)

			if err := s.PublishForeign(t.Context(), &nats.Msg{Subject: "geo.features.removed.x.x.x.x.x.x.x.x.x", Header: nats.Header{
				event.HeaderMsgID: {"app/public.feature_outbox/" + stored}, event.HeaderID: {stored}, event.HeaderEventType: {"removed"},
				event.HeaderAggregateType: {"features"}, event.HeaderAggregateID: {"1"}, event.HeaderVersion: {"2"}, "Content-Type": {"application/json"},
			}}); err != nil {
				t.Fatal(err)
			}
			testkit.Exec(t, s.URL, `INSERT INTO feature_outbox (id, feature_id, feature_version, event_type)
				VALUES ('`+stored+`', 1, 2, 'removed'), ('`+fresh+`', 1, 3, 'removed')`)

			_, filters := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"area", "--bbox", "13.37,52.50,13.43,52.54"}, Config: s.Config})
			consumer, err := s.JS.CreateConsumer(t.Context(), env.Stream, jetstream.ConsumerConfig{FilterSubjects: strings.Fields(filters)})
			if err != nil {
				t.Fatal(err)
			}
			// Both events are of one feature, so a repeat of the first would arrive before the second.
			m, err := consumer.Next(jetstream.FetchMaxWait(testkit.Patience(30 * time.Second)))
			if err != nil {
				t.Fatal(err)
			}
			if id := m.Headers().Get(event.HeaderID); id != fresh || !strings.Contains(string(m.Data()), `"geometry_status":"missing"`) {
				t.Errorf("the area gets event %s first: %s", id, m.Data())
			}
		})
	}
}
