package deliver

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// firstPause follows a first failure. Below a tenth of it, there is no pause.
	firstPause = time.Millisecond
	maxPause   = time.Second
	// outageStreak is how many failures in a row look like an outage rather than a rate limit.
	outageStreak = 5
	// maxGeneralRetryAfter is how long all events wait for a Retry-After. It may be meant only for some of them.
	maxGeneralRetryAfter = 5 * time.Second
)

// pause is the time between the beginnings of two requests: the first control of rule 3.
//
// A failure lengthens it and a success shortens it, both more as they repeat. The two balance when about half of the requests are
// refused. So a rate limit stays in full use, and a smaller share of refusals slows nothing down.
type pause struct {
	// interval is the pause after a success.
	interval    time.Duration
	failedInRow int
	// trend counts the last fair samples with the same outcome: failures above 0, and successes below.
	trend int

	lastRequest, failedAt time.Time
	// retryAfterEnds is the end of a Retry-After that holds for all events.
	retryAfterEnds time.Time
}

// length returns the present pause. After a failure it begins short, because that has used up nothing of a limit, and then doubles.
// With an interval of 100 ms, failures in a row are followed by 20, 40 and 80 ms, up to maxPause.
func (p *pause) length() time.Duration {
	if p.failedInRow == 0 {
		return p.interval
	}
	return retry.Backoff{First: max(p.interval, firstPause), Max: 10 * maxPause}.After(p.failedInRow) / 10
}

// end returns when the next request may begin.
func (p *pause) end() time.Time { return retry.Later(p.lastRequest.Add(p.length()), p.retryAfterEnds) }

// fail records a failure of the application. Only a fair sample changes the interval.
// began is when the request began. See controller.isFairSample.
func (p *pause) fail(began, now time.Time, fairSample bool) {
	if !began.Before(p.failedAt) { // Requests that were under way together count once.
		p.failedAt = now
		p.failedInRow++
	}
	if fairSample && p.trend < outageStreak {
		p.trend = max(p.trend, 0) + 1
		p.interval = max(p.followTrend(), firstPause)
	}
}

// pass records a request that the application has handled.
// Only a fair sample shortens the interval: see controller.isFairSample.
func (p *pause) pass(fairSample bool) {
	p.failedInRow = 0
	p.trend = min(p.trend, 0)

	if fairSample {
		p.trend = max(p.trend-1, -outageStreak)
		p.interval = p.followTrend()
	}
	if p.interval < firstPause/10 {
		p.interval = 0
	}
}

// followTrend returns the interval, changed by a tenth for each sample of the trend.
func (p *pause) followTrend() time.Duration {
	return min(p.interval*time.Duration(10+p.trend)/10, maxPause)
}
