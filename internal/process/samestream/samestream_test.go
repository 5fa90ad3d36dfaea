package samestream

import (
	"testing"
	"time"
)

func TestAPositionOutlastsAChangedCreationTimeButNoNewStream(t *testing.T) {
	hour := func(n int) time.Time { return time.Date(2030, 1, 1, n, 0, 0, 0, time.UTC) }
	// The position is at sequence 20, stored at 5 o'clock in a stream of 2 o'clock.
	for name, c := range map[string]struct {
		now  Stream
		want bool
	}{
		"unchanged":                       {Stream{Created: hour(2), Last: 20}, true},
		"restarted before the message":    {Stream{Created: hour(3), FirstAt: hour(7), LastAt: hour(7), Last: 30}, true},
		"restarted after it":              {Stream{Created: hour(6), FirstAt: hour(4), LastAt: hour(7), Last: 30}, true},
		"restarted after it, and expired": {Stream{Created: hour(6), LastAt: hour(5), Last: 20}, true},
		"created again, and filled":       {Stream{Created: hour(6), FirstAt: hour(7), LastAt: hour(7), Last: 20}, false},
		"created again, and expired":      {Stream{Created: hour(6), FirstAt: time.Unix(0, 0), LastAt: hour(7), Last: 20}, false},
		"created again at a sequence":     {Stream{Created: hour(6), Last: 20}, false},
		"restored to before the message":  {Stream{Created: hour(6), FirstAt: hour(3), LastAt: hour(4), Last: 19}, false},
		"older, in another NATS":          {Stream{Created: hour(1), FirstAt: hour(7), LastAt: hour(7), Last: 30}, false},
	} {
		if got := c.now.HasPosition(hour(2).Format(time.RFC3339Nano), 20, hour(5).UnixNano()); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
