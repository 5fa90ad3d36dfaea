package deliver

import (
	"net/http"
	"testing"
	"time"
)

func TestRetryAfterIsSecondsOrADateUpToALimit(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{
		"7": 7 * time.Second, "0.5": time.Second / 2, "86400": time.Minute, "1e300": time.Minute,
		now.Add(9 * time.Second).Format(http.TimeFormat): 9 * time.Second, now.Add(-time.Hour).Format(http.TimeFormat): 0,
		"": 0, "-1": 0, "soon": 0, "NaN": 0,
	} {
		if got := parseRetryAfter(text, now); got != want {
			t.Errorf("%q is %v, want %v", text, got, want)
		}
	}
}
