package poller

import (
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// With the former type, a poller could not mark a row, or would publish the hex digits of a bytea.
func TestRunningPollerReadsTheTableAgainAfterAChangeOfType(t *testing.T) {
	for name, change := range map[string]string{
		"mark":    "ALTER published_at TYPE boolean USING published_at IS NOT NULL, ALTER published_at SET DEFAULT false",
		"payload": "ALTER payload TYPE bytea USING convert_to(payload, 'UTF8')",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, mapping := newStepped(t), bySequence+", published: published_at"
			p := s.open(mapping)
			s.insert("a", 1)
			s.exec("ALTER TABLE outbox ADD unmapped text") // is no reason to begin again
			s.drain(p, 10)

			s.insert("a", 1)
			s.exec("ALTER TABLE outbox " + change)
			if _, _, err := p.chores.poll(t.Context(), p.tables[0]); !errors.Is(err, errorpolicy.ErrOutboxChanged) {
				t.Fatalf("the running poller ends its batch with %v", err)
			}
			p.close()

			s.drain(s.open(mapping), 10)
			s.wantStored(map[string][]int{"a": {1, 2}})
		})
	}
}
