package missing_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

func TestOldMessagesAreReadOnlyBeforeARowIsCalledMissing(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{})
	s.putRows(1, 100, 95)
	s.put(message(99))
	first, err := s.conn.Message(t.Context(), "OUT", 91)
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		since  int
		parked string
		read   int64
		want   string
	}{
		"stored or parked":         {91, "95", 10, "duplicated 99"},
		"stored before their date": {80, "95", 100, "duplicated 99"},
		"missing":                  {91, "", 100, "duplicated 99, missing 95"},
	} {
		var read int64
		counts, findings := s.compare(func(c *missing.Comparison) {
			c.Progress = func(p missing.Progress) {
				if p.Doing == "reading stream OUT" {
					read = p.Done
				}
			}
			c.Window.Since = createdAt(tc.since)
			c.StoredSince = first.At.Add(time.Minute)
			c.Parked = func(_, key string) bool { return event.KeyID(key) == tc.parked }
		})
		if strings.Join(findings, ", ") != tc.want || read != tc.read {
			t.Errorf("%s: %v, %d messages read, %+v", name, findings, read, counts)
		}
	}
}
