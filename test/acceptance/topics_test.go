package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The configuration allows shop.>, of which the stream takes a part. Another stream takes the other rows' subjects.
func TestRowsOutsideTheStreamAreParked(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"slot", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := sharedSystem(t)
			testkit.Exec(t, s.url, "ALTER TABLE outbox ADD topic text, ADD published_at timestamptz; CREATE INDEX ON outbox (seq) WHERE published_at IS NULL")
			s.config = strings.NewReplacer("duplicate_window: 2s", "create: false, subjects: [shop.>]", "kind: event", `subject: "{column:topic...}"`).Replace(s.config)
			ready := `"msg":"streaming"`
			if kind == "poll" {
				s.config, ready = strings.NewReplacer("name: app", "name: app, kind: poll", "\nslot:", "\n#").Replace(s.config), `"msg":"polling"`
			}
			s.grant(t, nil)
			own := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"shop.order.>"}, Discard: jetstream.DiscardNew}
			s.nats.Stream(t, own)
			s.nats.Stream(t, jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"shop.stock.>", "billing.>"}})
			p := s.launch(t, nil)
			p.WaitLog(t, time.Minute, ready)
			testkit.Exec(t, s.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, topic)
				SELECT 'order', t, 'placed', t FROM unnest('{shop.stock.low,billing.due,$SYS.a,_INBOX.a,shop.cart.filled,shop.order.placed}'::text[]) t`)
			var reasons strings.Builder
			for _, r := range s.awaitParked(t, 5) {
				reasons.WriteString(r.Reason + "\n")
			}
			for _, want := range []string{
				`"shop.stock.low" is outside stream OUTBOX (shop.order.>)`, `"billing.due" is outside stream OUTBOX (shop.>)`,
				`"$SYS.a" is not allowed`, `"_INBOX.a" is not allowed`,
			} {
				if !contains(reasons.String(), want) {
					t.Errorf("no reason says %s:\n%s", want, &reasons)
				}
			}
			s.awaitSubjects(t, "shop.order.placed")
			if _, out := s.bin.Run(t, time.Minute, testkit.Call{Args: []string{"doctor", "--json"}, Config: s.config}); !contains(out, "it covers shop.order.") {
				t.Errorf("doctor: %s", out)
			}

			own.Subjects = append(own.Subjects, "shop.cart.*")
			must(s.js.UpdateStream(t.Context(), own))
			s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
			s.awaitSubjects(t, "shop.order.placed shop.cart.filled")
			s.awaitParked(t, 4)
			id := testkit.Value[string](t, s.url, "SELECT id::text FROM outbox WHERE topic = 'billing.due'")
			for want, args := range map[string][]string{"2 messages": {"verify"}, "is outside stream": {"explain", id}} {
				if _, out := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config}); !contains(out, want) {
					t.Errorf("%s: %s", args[0], out)
				}
			}
			stop(t, p)
			if other := s.readStream(t, "OTHER"); len(other) > 0 {
				t.Errorf("another stream has stored %s", other[0].Subject)
			}
		})
	}
}

// awaitSubjects waits until the messages of stream OUTBOX have these subjects.
func (s *system) awaitSubjects(t *testing.T, want string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		var subjects []string
		for _, m := range s.readStream(t, "OUTBOX") {
			subjects = append(subjects, m.Subject)
		}
		return strings.Join(subjects, " ") == want
	}, "the stream has %s", want)
}
