package deliver

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// A history has the answers of probes. A "+" is an accepted request, and "404/text" has another content type than "404".
func TestWhenAProbeShowsAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		hasPath                    bool
		history, up, down, neither string
	}{
		"nothing is known":            {up: "200 204 302 401 404 405 501", down: "0 429 500 502 503"},
		"it has succeeded":            {history: "204 404", up: "200", down: "302 401 404 405 503"},
		"a path is configured":        {hasPath: true, up: "200", down: "404 405"},
		"that path is misspelt":       {hasPath: true, history: "404 + 404", up: "200 404", down: "405 502"},
		"that path lags with 404":     {hasPath: true, history: "200 404 + 404", down: "404"},
		"POST only, with 405":         {history: "405 + 405", up: "200 405", down: "401 404 502"},
		"POST only, with 404":         {history: "404 + 404", up: "404", down: "404/text 0 502"},
		"it was down at first":        {history: "0 502", up: "404"},
		"an outage follows a success": {history: "204 + 404 404", down: "404"},
		"the route for GET is gone":   {history: "204 404 + 404", up: "204 404"},
		"the health check lags":       {history: "204 503 + 503", down: "503"},
		"the probe is slow":           {history: "0 + 0", down: "0"},
		"the probe has never worked":  {history: "500 + 500", up: "204", down: "0 502", neither: "500"},
	} {
		for want, answers := range map[[2]bool]string{{true, false}: c.up, {false, true}: c.down, {false, false}: c.neither} {
			for _, last := range strings.Fields(answers) {
				h := healthAfter(c.hasPath, c.history+" "+last)
				if got := [2]bool{h.isUp(), h.isDown()}; got != want {
					t.Errorf("%s: after %s, up and down are %v", name, last, got)
				}
			}
		}
	}
}

func healthAfter(hasPath bool, history string) *health {
	h := &health{hasPath: hasPath}
	var acceptedBegan time.Time
	for i, step := range strings.Fields(history) {
		now := time.Unix(int64(i), 0)
		if step == "+" {
			acceptedBegan = now
			continue
		}
		digits, mediaType, _ := strings.Cut(step, "/")
		code, _ := strconv.Atoi(digits)
		h.record(status(code, mediaType, nil).reply, now, acceptedBegan, now)
	}
	return h
}
