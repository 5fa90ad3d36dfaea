package doctor

import (
	"context"
	"fmt"
	"time"
)

// maxSkew is the clock difference above which comparing times misleads: ages, windows, Tidegate-Committed-At.
const maxSkew = 2 * time.Second

// checkClocks compares the local clock with those of PostgreSQL and NATS. NATS shows its time only with a stream that exists; without one it gets
// no finding.
func checkClocks(_ context.Context, f *Facts) []Finding {
	all := []Finding{clockFinding(f.skew).of("postgres")}
	for _, s := range f.streams {
		if s.review != nil && s.review.Exists {
			return append(all, clockFinding(s.skew).of("nats"))
		}
	}
	return all
}

func clockFinding(c clock) Finding {
	off := c.ahead.Abs().Round(time.Millisecond)
	switch {
	case !c.known:
		return couldNotCheck("the clock difference", nil)
	case c.ahead.Abs()-c.within > maxSkew:
		direction := "behind"
		if c.ahead > 0 {
			direction = "ahead of"
		}
		return found(Warn, fmt.Sprintf("its clock is %s %s this machine's", off, direction), step(Do, "synchronize both machines with NTP; to check: chronyc tracking"))
	}
	return ok("its clock is within %s of this machine's", (c.ahead.Abs() + c.within).Round(time.Millisecond))
}
