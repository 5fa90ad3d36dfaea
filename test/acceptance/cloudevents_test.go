package acceptance_test

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestCloudEventsAreValidForTheSDKAndReadByTheInbox(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	s.config = strings.NewReplacer("kind: feature", "kind: feature\n    format: cloudevents",
		"outboxes:", "outboxes:\n"+`  - {table: public.outbox, format: cloudevents, subject: "geo.orders.{event_type...}"}`).Replace(s.config) // the subjects overlap
	testkit.Exec(t, s.url, "ALTER TABLE feature_outbox ADD previous_routing_key text;"+inbox.Schema)
	s.grant(t, nil)
	p := s.start(t)
	testkit.Exec(t, s.url, `INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key, previous_routing_key)
		VALUES ('1', 2, 'moved', '8075fffffffffff', '`+berlinCell+`')`)
	s.awaitMessages(t, 2)
	testkit.Exec(t, s.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) VALUES
		('order', 'ä 1', 'shop.placed', '{"action": "buy"}', '{"traceparent": "00-1-2-01"}'),
		('order', 'ä 1', '', NULL, '{"Content-Type": "text/plain; charset=utf-8"}'),
		('order', 'ä 1', 'odd', NULL, '{"Content-Type": "no type"}')`)
	s.awaitMessages(t, 5)
	stop(t, p)

	stored, read := s.readStream(t, "GEO"), s.readInbox(t, "GEO", 5)
	for i, want := range []string{
		"/app/public.feature_outbox|moved|1|application/json|left",
		"/app/public.feature_outbox|moved|1|application/json|moved",
		"/app/public.outbox|shop.placed|%C3%A4%201|application/json|buy",
		"/app/public.outbox|event|%C3%A4%201|text/plain;charset=utf-8|",
		"/app/public.outbox|odd|%C3%A4%201||",
	} {
		e := testkit.Tool[cloudEvent](t, "cloudevent", string(must(json.Marshal(map[string]any{"Header": stored[i].Header, "Data": stored[i].Data}))))
		got := strings.Join([]string{e.Source, e.Type, e.Subject, e.ContentType, e.Body.Action}, "|")
		if got != want || e.ID != stored[i].Header.Get(event.HeaderMsgID) || e.Time.IsZero() {
			t.Errorf("got %s, want %s, in %v", got, want, e)
		}
		if in := read[e.ID]; in == nil || in.AggregateID != stored[i].header("ce-subject") || string(in.Data) != string(e.Data) {
			t.Errorf("the inbox reads %s as %+v", e.ID, in)
		}
	}
}

// cloudEvent is what the SDK reads from a valid message.
type cloudEvent struct {
	ID, Source, Type, Subject, ContentType string
	Time                                   time.Time
	Data                                   []byte
	Body                                   struct{ Action string }
}

// readInbox returns n events of a stream by their ids, as package inbox reads them.
func (s *system) readInbox(t *testing.T, stream string, n int) map[string]*inbox.Event {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	pool := must(pgxpool.New(ctx, s.url))
	defer pool.Close()
	var mu sync.Mutex
	read := map[string]*inbox.Event{}
	consumer := must(inbox.New(s.js, inbox.Pgx(pool, func(_ context.Context, _ pgx.Tx, e *inbox.Event) error {
		mu.Lock()
		defer mu.Unlock()
		if read[e.ID] = e; len(read) == n {
			cancel()
		}
		return nil
	}), inbox.Config{Name: "reader", Stream: stream}))
	if err := consumer.Run(ctx); err != nil {
		t.Fatal(err)
	}
	return read
}
