package deliver

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

func answer(status int) reply {
	r := replyTo(status, "", time.Time{})
	r.reason = "a reason"
	return r
}

// Each case has the requests of one event. A verdict is L for Later, A for Aside, F for Failed; ! shows a reason, and s lowers the rate.
func TestWhatFollowsFromTheRequestsOfAnEvent(t *testing.T) {
	var (
		ok, postOnly, notFound = answer(200), answer(405), answer(404)
		brokeOff               = reply{kind: broken, reason: "a reason"}
		timedOut               = reply{kind: broken, late: true, reason: "a reason"}
		afterAMinute           = reply{kind: notNow, status: 429, retryAfter: time.Minute}
	)
	for name, c := range map[string]struct {
		each evidence
		// othersFlow means that another event is accepted between any two requests, and before the first.
		othersFlow bool
		want       string
	}{
		"500 from an application that is up": {evidence{reply: answer(500), after: ok}, false, "F! F!"},
		"500 with a route for POST only":     {evidence{reply: answer(500), after: notFound}, false, "F! F!"},
		"500 in an outage":                   {evidence{reply: answer(500), outage: true}, true, "L L L L L L"},
		"no connection":                      {evidence{outage: true}, false, "L L L L L L"},
		"404 for one event":                  {evidence{reply: notFound, after: notFound}, true, "F! F!"},
		"404 from the start":                 {evidence{reply: notFound, after: notFound}, false, "Ls Ls Ls Ls Ls Ls"},

		"503 for all events":     {evidence{reply: answer(503)}, false, "Ls Ls Ls Ls Ls Ls"},
		"503 for one event":      {evidence{reply: answer(503)}, true, "Ls Ls A A! A! A!"},
		"503 at first for one":   {evidence{reply: answer(503), allRefused: true}, true, "Ls Ls A A A A"},
		"a redirect":             {evidence{reply: answer(307)}, false, "Ls Ls"},
		"a long Retry-After":     {evidence{reply: afterAMinute}, false, "As As"},
		"403 for one event":      {evidence{reply: answer(403)}, true, "Ls Ls A A!"},
		"401 for the only event": {evidence{reply: answer(401)}, false, "Ls Ls Ls Ls"},

		"a panic":                   {evidence{reply: brokeOff, before: postOnly, after: postOnly}, false, "A! A! F! F!"},
		"a hang beside another":     {evidence{reply: timedOut, before: ok, after: ok, brokeWithOthers: true}, false, "A! A! F! F!"},
		"a crash":                   {evidence{reply: brokeOff, before: ok, outage: true}, false, "L L F! F!"},
		"a crash among others":      {evidence{reply: brokeOff, before: ok, outage: true, brokeWithOthers: true}, false, "L L L F! F!"},
		"a crash behind a proxy":    {evidence{reply: answer(502), before: ok, after: answer(502), outage: true}, false, "L L F! F!"},
		"502 in an outage":          {evidence{reply: answer(502), before: answer(502), after: answer(502), outage: true}, false, "L L L L L L"},
		"504 and a proxy's own 405": {evidence{reply: answer(504), before: postOnly, after: postOnly}, false, "Ls Ls Ls Ls Ls Ls"},
		"the same for one event":    {evidence{reply: answer(504), before: postOnly, after: postOnly}, true, "Ls A! F! F!"},
	} {
		var p past
		var got []string
		e := c.each
		e.now = time.Unix(1e9, 0)
		for range strings.Fields(c.want) {
			if c.othersFlow {
				e.accepted++
			}
			e.now = e.now.Add(time.Minute)
			got = append(got, short(p.decide(e)))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func short(v verdict) string {
	text := map[receiver.Outcome]string{receiver.Later: "L", receiver.Aside: "A", receiver.Failed: "F"}[v.Outcome]
	if v.Reason != "" {
		text += "!"
	}
	if v.slows {
		text += "s"
	}
	return text
}

func TestWhenAProbeShowsAnOutage(t *testing.T) {
	for name, c := range map[string]struct {
		configured bool
		earlier    []int
		up, down   []int
	}{
		"nothing is known":     {up: []int{200, 204, 302, 401, 404, 405, 501}, down: []int{0, 429, 500, 502, 503}},
		"it has succeeded":     {earlier: []int{204, 404}, up: []int{200}, down: []int{302, 401, 404, 405, 503}},
		"a path is configured": {configured: true, up: []int{200}, down: []int{404, 405}},
		"POST only, with 405":  {earlier: []int{405}, up: []int{200, 401, 405}, down: []int{404, 502}},
		"POST only, with 404":  {earlier: []int{404}, up: []int{404, 405}, down: []int{0, 502}},
		"it was down at first": {earlier: []int{0, 502}, up: []int{404}},
	} {
		u := usualAnswers{succeeds: c.configured}
		for _, status := range c.earlier {
			u.learn(answer(status))
		}
		for want, statuses := range map[bool][]int{false: c.up, true: c.down} {
			for _, status := range statuses {
				if u.meansDown(answer(status)) != want {
					t.Errorf("%s: %d means an outage: %v", name, status, !want)
				}
			}
		}
	}
}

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
