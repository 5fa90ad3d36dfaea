package slotmonitor

import (
	"fmt"
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Level rates the state of a slot.
type Level string

// The levels, from best to worst.
const (
	OK       Level = "ok"
	Warn     Level = "warn"
	Critical Level = "critical"
	Lost     Level = "lost"
)

// Levels returns all levels, from best to worst.
func Levels() []Level { return []Level{OK, Warn, Critical, Lost} }

// Bad reports whether the slot needs attention now.
func (l Level) Bad() bool { return l == Critical || l == Lost }

// worse returns the worse of two levels.
func (l Level) worse(o Level) Level {
	for _, is := range []Level{Lost, Critical, Warn} {
		if l == is || o == is {
			return is
		}
	}
	return OK
}

// Bound holds the thresholds of a level. A field that is 0 sets no threshold.
type Bound struct {
	// Used is a share of the limit, from 0 to 1.
	Used float64
	// ETA is the time that is left until the limit is used up.
	ETA time.Duration
	// Age is that of the oldest unpublished row.
	Age time.Duration
	// Inactive is the time since the slot was last read.
	Inactive time.Duration
}

// Limits holds the thresholds of all levels.
type Limits struct {
	Warn, Critical Bound
	// WALLimit is the disk space to budget for WAL, in bytes, if the server has no max_slot_wal_keep_size. 0: none.
	WALLimit int64
}

// setLimitAndUsage sets Limit, LimitFrom, Safe and Used of a report that has Retained. keep is View.Keep, and safe is the slot's
// safe_wal_size, both in bytes. The server's limit takes precedence over WALLimit. Without either, Limit and Safe are unlimited, and Used is
// unknown.
func (l Limits) setLimitAndUsage(r *Report, keep Number, safe Number) {
	r.Safe = Unlimited()
	r.Limit = Unlimited()
	r.Used = Unknown()
	switch {
	case keep.Known():
		r.Limit, r.LimitFrom = keep, "max_slot_wal_keep_size"
		r.Safe = safe
		if !safe.Known() && r.Retained.Known() {
			r.Safe = Number(math.Max(0, float64(keep-r.Retained)))
		}
	case l.WALLimit > 0:
		r.Limit, r.LimitFrom = Number(l.WALLimit), "monitor.wal_limit"
		r.Safe = Number(math.Max(0, float64(r.Limit-r.Retained)))
	}

	if !r.Limit.Known() || !r.Retained.Known() {
		return
	}
	r.Used = r.Retained / r.Limit
	if r.Safe.Known() { // the server removes whole segments, so its own figure counts if it is higher
		r.Used = max(r.Used, 1-r.Safe/r.Limit)
	}
	if r.Limit == 0 {
		r.Used = 1
	}
}

// Usage returns a report that has only the slot's retained WAL, and how that compares with the limit.
func (l Limits) Usage(v *View, s *Slot) *Report {
	r := &Report{Retained: v.Retained(s)}
	l.setLimitAndUsage(r, v.Keep, s.Safe)
	return r
}

// LimitText says how much of the limit is used and how much is left. The two add up to the limit, whereas Safe may include up to one
// segment beyond it.
func (r *Report) LimitText() string {
	if !r.Limit.Known() {
		return "no limit is set"
	}
	limit := fmt.Sprintf("%s (%s)", units.Size(r.Limit), r.LimitFrom)
	if !r.Used.Known() {
		return "the limit is " + limit
	}
	text := fmt.Sprintf("%.0f%% of %s", 100*float64(r.Used), limit)
	left := r.Limit - r.Retained
	if r.Safe < left {
		left = r.Safe
		text += " as PostgreSQL counts it, in whole segments"
	}
	if left <= 0 {
		return text + ", nothing left"
	}
	return text + ", " + units.Size(left) + " left"
}

// Judge returns the level of a report, and the reasons if it is not ok. settled means that the slot's state has lasted long
// enough for a forecast to justify a warning: a reader that restarts does not. The reasons are only those of the returned level, and are never
// nil.
func (l Limits) Judge(r *Report, settled bool) (Level, []string) {
	switch {
	case !r.Exists:
		return Critical, []string{"the slot does not exist: not created yet, or dropped"}
	case r.WALStatus == "lost" || r.Invalid != "":
		why := "the server has removed WAL that the slot needs"
		if r.Invalid != "" {
			why = "the server has invalidated the slot: " + r.Invalid + "; " + invalidation.Advice(r.Invalid, nil) + ", so that it does not happen again"
		}
		return Lost, []string{why}
	}

	level, reasons := OK, []string{}
	if r.WALStatus == "unreserved" {
		level = Critical
		reasons = append(reasons, "the next checkpoint may remove WAL that the slot needs")
	}
	for _, b := range []struct {
		level Level
		bound Bound
	}{{Critical, l.Critical}, {Warn, l.Warn}} {
		if why := b.bound.exceeded(r, settled); len(why) > 0 && level.worse(b.level) == b.level {
			level = b.level
			reasons = append(reasons, why...)
		}
	}
	return level, reasons
}

// exceeded returns a sentence for each threshold that a report has reached. The forecast counts only if settled is set.
func (b Bound) exceeded(r *Report, settled bool) (why []string) {
	if b.Used > 0 && r.Used.Known() && float64(r.Used) >= b.Used {
		why = append(why, fmt.Sprintf("%.0f%% of %s is used", 100*r.Used, r.LimitFrom))
	}
	eta := r.ETA.Duration()
	hasForecast := settled && r.ETA.Known()
	if b.ETA > 0 && hasForecast && eta <= b.ETA {
		why = append(why, fmt.Sprintf("%s is used up in %s", r.LimitFrom, units.Span(eta)))
	}
	if r.Backlog != nil && reaches(r.Backlog.Age, b.Age) {
		why = append(why, "the oldest unpublished row is "+units.Span(r.Backlog.Age.Duration())+" old")
	}
	if reaches(r.Inactive, b.Inactive) {
		why = append(why, "the slot has been inactive for "+units.Span(r.Inactive.Duration()))
	}
	return why
}

// reaches reports whether a threshold is set, and a number of seconds is known to have reached it.
func reaches(seconds Number, threshold time.Duration) bool {
	return threshold > 0 && seconds.Known() && seconds >= Number(threshold.Seconds())
}
