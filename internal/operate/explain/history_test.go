package explain_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// wantHistory checks the events of order/a, as in "1 published, 2 parked". A star marks one without a row.
func wantHistory(t *testing.T, cfg *config.Config, bounds explain.Bounds, want, notSearched string) *explain.History {
	t.Helper()
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	h, err := explain.Aggregate(t.Context(), src, "order/a", bounds)
	if err != nil {
		t.Fatal(err)
	}
	var events []string
	for _, e := range h.Events {
		text := e.Type + " " + e.State
		if !e.InTable {
			text += "*"
		}
		events = append(events, text)
	}
	if got := strings.Join(events, ", "); got != want {
		t.Errorf("with %+v: got %s, want %s", bounds, got, want)
	}
	if got := strings.Join(h.NotSearched, "; "); !strings.Contains(got, notSearched) || (got == "") != (notSearched == "") {
		t.Errorf("with %+v: not searched is %q, want %q", bounds, got, notSearched)
	}
	return h
}

func TestExplainListsTheEventsOfAnAggregate(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode})
			e := env.NewParking(t, s.URL, s.NATS)
			e.SetMaxMsgSize(1000)
			s.Start(t)
			cfg := inprocess.Load(t, mode.Configure(env.Config), map[string]string{"PG": s.URL, "NATS": s.Admin})
			for i, aggregate := range []string{"a", "a", "a", "ab", "b"} {
				e.Insert(aggregate, i+1, 10)
				testkit.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, s.JS, env.Stream) == uint64(i+1) }, "row %d is stored", i+1)
			}
			e.Insert("a", 6, 2000)
			e.Insert("a", 7, 10)
			testkit.Eventually(t, time.Minute, func() bool { return strings.HasPrefix(e.States(), "parked 6") }, "row 6 is parked")
			testkit.Exec(t, s.URL, "DELETE FROM outbox WHERE event_type = '2'")
			if _, err := s.JS.CreateConsumer(t.Context(), env.Stream, jetstream.ConsumerConfig{Durable: "billing"}); err != nil {
				t.Fatal(err)
			}

			const all = "1 published, 2 published*, 3 published, 6 parked, 7 waiting"
			h := wantHistory(t, cfg, explain.DefaultBounds(), all, "")
			for _, event := range h.Events[:3] {
				if len(event.Consumers) != 1 || event.Consumers[0].State != "waiting" {
					t.Errorf("the consumers of event %s are %+v", event.Type, event.Consumers)
				}
				if x := inprocess.WantExplained(t, cfg, event.MsgID, explain.StatePublished, ""); x.ID != event.ID || x.InTable != event.InTable {
					t.Errorf("%s is explained as %+v", event.MsgID, x)
				}
			}
			inprocess.WantExplained(t, cfg, h.Events[0].MsgID+"@1", explain.StatePublished, "sequence 1") // the key from before created_at was left out
			if _, err := inprocess.Explain(t, cfg, "order/a"); !strings.HasSuffix(exitcode.Hint(err), "tidegate explain --aggregate order/a") {
				t.Errorf("without the flag: %v, hint %s", err, exitcode.Hint(err))
			}
			wantHistory(t, cfg, explain.Bounds{Events: 2}, "6 parked, 7 waiting", "earlier rows of table public.outbox")
			if mode == env.Slot {
				e.WantStates("parked 6, waiting 7")
			}
			wantHistory(t, cfg, explain.Bounds{Whole: 1, Messages: 4}, all, "other subjects")
			wantHistory(t, cfg, explain.Bounds{Whole: 1, Messages: 1}, "1 not_searched, 3 published, 6 parked, 7 waiting", "sequences 1 to 2")

			cfg.Outboxes[0].Subject = "outbox.{aggregate_type}.{event_type}"
			wantHistory(t, cfg, explain.DefaultBounds(), all, "")
			wantHistory(t, cfg, explain.Bounds{Whole: 1, Messages: 3}, "1 not_searched, 3 published, 6 parked, 7 waiting", "sequences 1 to 2")

			if mode != env.Mark { // with a slot, the state depends on how far that is confirmed
				return
			}
			stream, err := s.JS.Stream(t.Context(), env.Stream)
			if err == nil {
				err = stream.Purge(t.Context(), jetstream.WithPurgeSequence(2))
			}
			if err != nil {
				t.Fatal(err)
			}
			wantHistory(t, cfg, explain.DefaultBounds(), "1 gone, 2 published*, 3 published, 6 parked, 7 waiting", "sequences before 2")
		})
	}
}

func TestExplainTellsReusedIDsApartAndFindsAnAggregateInJSON(t *testing.T) {
	t.Parallel()
	url, server := testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}})
	testkit.Exec(t, url, `CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, event_type text, payload jsonb, created_at timestamptz, published_at timestamptz);
		INSERT INTO outbox VALUES (1, 'order', 'new', '{"order": "a"}', now()), (2, 'order', 'other', '{"order": "b"}', now())`)
	const former = "app/public.outbox/1@1000000"
	_, err := server.JetStream(t).PublishMsg(t.Context(), &nats.Msg{Subject: "outbox.order.a", Header: nats.Header{
		event.HeaderMsgID: {former}, event.HeaderEventType: {"old"}, event.HeaderAggregateType: {"order"}, event.HeaderAggregateID: {"a"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(env.Config, "kind: event,", `kind: event, columns: {aggregate_id: {column: payload, path: order}},`, 1)
	cfg := inprocess.Load(t, text, map[string]string{"PG": url, "NATS": server.URL()})
	h := wantHistory(t, cfg, explain.DefaultBounds(), "old published*, new waiting", "")
	wantHistory(t, cfg, explain.Bounds{Rows: 1}, "old published*", "earlier rows")
	if x := inprocess.WantExplained(t, cfg, former, explain.StatePublished, "sequence 1"); x.InTable {
		t.Errorf("the message is taken for that of the new row: %+v", x)
	}
	inprocess.WantExplained(t, cfg, h.Events[len(h.Events)-1].MsgID, explain.StateWaiting, "")
}

func TestExplainFindsATypeWithASlashAndNamesTheRightType(t *testing.T) {
	t.Parallel()
	url, server := testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}})
	testkit.Exec(t, url, `CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, aggregate_id int, event_type text, payload jsonb, created_at timestamptz, published_at timestamptz);
		INSERT INTO outbox VALUES (1, 'shop/order', 7, 'made', '{}'), (2, 'boat', 8, 'made', '{}')`)
	src, err := source.New(inprocess.Load(t, env.Config, map[string]string{"PG": url, "NATS": server.URL()}), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"shop/order/7": "1 []", "order/7": "0 [shop/order/7]", "Boat/8": "0 [boat/8]", "boat/9": "0 []"} {
		h, err := explain.Aggregate(t.Context(), src, name, explain.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(len(h.Events), h.Similar); got != want {
			t.Errorf("%s has the events and similar aggregates %s, want %s", name, got, want)
		}
	}

	for slashes, wantLimited := range map[int]bool{9: false, 10: true, 10_000: true} {
		h, err := explain.Aggregate(t.Context(), src, strings.Repeat("a/", slashes)+"7", explain.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		if limited := slices.Contains(h.NotSearched, "aggregate types with more than 8 slashes"); limited != wantLimited {
			t.Errorf("with %d slashes, these were not searched: %q", slashes, h.NotSearched)
		}
	}
}
