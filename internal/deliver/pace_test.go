package deliver

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"golang.org/x/time/rate"
)

// acceptedPerSecond sends requests of a millisecond, one at a time, for a simulated minute. answer returns the status and Retry-After.
func acceptedPerSecond(answer func(now time.Time) (int, time.Duration)) float64 {
	const span = time.Minute
	var p pace
	accepted := 0
	start := time.Unix(1e9, 0)
	for now := start; now.Sub(start) < span; now = now.Add(time.Millisecond) {
		if next := p.next(false); next.After(now) {
			now = next
		}
		p.began = now
		if status, after := answer(now); status == http.StatusOK {
			p.accepted(false)
			accepted++
		} else {
			p.refused(reply{status: status, retryAfter: after}, now)
		}
	}
	return float64(accepted) / span.Seconds()
}

func TestPaceUsesMostOfARateLimit(t *testing.T) {
	for _, limit := range []float64{1, 10, 100} {
		for _, burst := range []int{1, 3, 50} {
			bucket := rate.NewLimiter(rate.Limit(limit), burst)
			requests := 0
			got := acceptedPerSecond(func(now time.Time) (int, time.Duration) {
				requests++
				if bucket.AllowN(now, 1) {
					return http.StatusOK, 0
				}
				return http.StatusTooManyRequests, 0
			})
			if got < 0.7*limit || float64(requests) > 60*3*got+50 {
				t.Errorf("%v a second, with a burst of %d: %.1f are accepted, after %d requests", limit, burst, got, requests)
			}
		}
	}
}

func TestPaceUsesMostOfALimitPerWindow(t *testing.T) {
	for _, window := range []time.Duration{time.Second, 10 * time.Second} {
		for _, announced := range []bool{false, true} {
			limit := int(20 * window.Seconds())
			used := map[time.Time]int{}
			got := acceptedPerSecond(func(now time.Time) (int, time.Duration) {
				began := now.Truncate(window)
				used[began]++
				switch {
				case used[began] <= limit:
					return http.StatusOK, 0
				case announced:
					return http.StatusTooManyRequests, began.Add(window).Sub(now).Truncate(time.Second) + time.Second
				}
				return http.StatusTooManyRequests, 0
			})
			if got < 0.7*20 {
				t.Errorf("%d in %v, Retry-After: %v: %.1f a second are accepted", limit, window, announced, got)
			}
		}
	}
}

func TestAFewRefusedEventsDoNotSlowTheOthers(t *testing.T) {
	for _, share := range []float64{0.01, 0.05, 0.15} {
		t.Run(fmt.Sprint(share), func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			got := acceptedPerSecond(func(time.Time) (int, time.Duration) {
				if random.Float64() < share {
					return http.StatusServiceUnavailable, time.Minute
				}
				return http.StatusOK, 0
			})
			if unpaced := 1000 * (1 - share); got < 0.7*unpaced {
				t.Errorf("%.0f a second are accepted, and %.0f without a pace", got, unpaced)
			}
		})
	}
}

func TestPaceRecoversAtOnceFromAnOutage(t *testing.T) {
	var start time.Time
	requests := 0
	got := acceptedPerSecond(func(now time.Time) (int, time.Duration) {
		if start.IsZero() {
			start = now
		}
		if now.Sub(start) > 50*time.Second {
			return http.StatusOK, 0
		}
		requests++
		return http.StatusServiceUnavailable, 0
	})
	if requests > 70 || got < 1000*8/60 {
		t.Errorf("%d requests in an outage of 50 s, and %.0f accepted in the 10 s after it", requests, got*60)
	}
}

// Under a limit, some events are refused several times by chance. Their pauses double, so each must be accepted soon.
func TestNoEventStaysUnluckyUnderARateLimit(t *testing.T) {
	const events, limit = 5000, 200
	for _, burst := range []int{1, 3} {
		bucket, j := rate.NewLimiter(limit, burst), newJudge()
		var p pace
		start := time.Unix(1e9, 0)
		now := start

		type waiting struct {
			id  string
			due time.Time
		}
		var line []waiting
		for i := range events {
			line = append(line, waiting{fmt.Sprint(i), start.Add(time.Duration(i) * time.Second / (2 * limit))})
		}
		byDue := func(a, b waiting) int { return a.due.Compare(b.due) }

		for len(line) > 0 {
			e := line[0]
			line = line[1:]
			before := j.pastOf(e.id)
			now = slices.MaxFunc([]time.Time{now.Add(time.Millisecond), e.due, p.next(before.singledOut())}, time.Time.Compare)
			p.began = now
			if bucket.AllowN(now, 1) {
				j.accept(e.id)
				p.accepted(before.singledOut())
				continue
			}

			r := replyTo(http.StatusTooManyRequests, "", now)
			v := j.decide(e.id, evidence{reply: r, now: now})
			switch {
			case v.slows:
				p.refused(r, now)
			case before.singledOut():
				p.refusedAgain()
			}
			e.due = now.Add(v.After)
			place, _ := slices.BinarySearchFunc(line, e, byDue)
			line = slices.Insert(line, place, e)
		}
		if used := events / now.Sub(start).Seconds() / limit; used < 0.7 {
			t.Errorf("with a burst of %d, %.2f of the limit is used until the last event", burst, used)
		}
	}
}
