package poller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The entry of such a row has no key. An entry that waits for a row which no batch reads is never resolved.
func TestRetryOfARowWithAVeryLongID(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for _, mapping := range []string{bySequence, byTime, byJSONPath} {
		for _, c := range []struct {
			name, change string
			state        parking.State
			stored       []int
		}{
			{"corrected", `UPDATE outbox SET payload = '{"key": "a"}' WHERE seq = 1`, parking.Waiting, []int{1, 2}},
			{"shortened", `UPDATE outbox SET payload = '{"key": "a"}', id = 'short' WHERE seq = 1`, parking.Parked, []int{1, 2}},
			{"deleted", "DELETE FROM outbox WHERE seq = 1", parking.Parked, []int{2}},
		} {
			t.Run(fmt.Sprint(c.name, " with ", mapping), func(t *testing.T) {
				t.Parallel()
				s := newStepped(t)
				stream := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: 20_000}
				_, err := s.conn.JetStream().UpdateStream(t.Context(), stream)
				s.must(err)
				s.insert("a", 30_000)
				s.insert("a", 10)
				s.exec("UPDATE outbox SET id = $1 WHERE seq = 1", strings.Repeat("i", 5000))
				p := s.open(mapping)
				s.drain(p, 100)
				shown := strings.Repeat("i", 300) + "…"
				entry := s.entryWithID(p, shown)
				if entry == nil || entry.Key != "" {
					t.Fatalf("the row is parked as %.300v", entry)
				}

				s.exec(c.change)
				_, err = p.chores.requests.advance(t.Context(), parking.Retry, entry, true)
				s.must(err)
				if state := s.entryWithID(p, shown).State; state != c.state {
					t.Errorf("after a retry the row is %s, want %s", state, c.state)
				}
				if c.state == parking.Parked {
					_, err = p.chores.requests.advance(t.Context(), parking.Discard, entry, true)
					s.must(err)
				}
				s.drain(p, 100)
				s.wantStored(map[string][]int{"a": c.stored})
			})
		}
	}
}
