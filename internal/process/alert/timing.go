package alert

import (
	"cmp"
	"slices"
	"time"
)

const (
	// CriticalAfter and warningAfter are how long a level must last in all before it is posted.
	CriticalAfter = 2 * time.Minute
	warningAfter  = 15 * time.Minute
	// loopAfter is how long short troubles must keep returning to count in spite of that, as in a restart loop.
	loopAfter = 10 * time.Minute
	// overAfter is how long a trouble must be gone to be over.
	overAfter = 5 * time.Minute
	// relapseOverAfter replaces it for one that has returned within relapseWithin, so that slow flapping posts little.
	relapseOverAfter = 30 * time.Minute
	relapseWithin    = time.Hour
	repeatEvery      = 4 * time.Hour
)

// episode is a time of trouble, with the short breaks in it. It is zero while there is none.
type episode struct {
	// began and last are the times of the first and the last check that have found the trouble.
	began, last time.Time
	// total is how long the trouble has been there.
	total time.Duration
	// present means that the last check has found it, and returned that there has been a break.
	present, returned bool
	// lastedEnough means that it is worth a message.
	lastedEnough bool
}

// observe adds a check. after is how long the trouble must last.
// It has also lasted enough if its short returns span loopAfter, or after if that is longer. lastedEnough stays set until the trouble has been
// gone for overAfter.
func (e *episode) observe(present bool, after time.Duration, now time.Time) {
	switch {
	case !present && now.Sub(e.last) >= overAfter:
		*e = episode{}
	case !present: // a short break
	case e.began.IsZero():
		e.began = now
	case e.present:
		e.total += now.Sub(e.last)
	default:
		e.returned = true
	}

	e.present = present
	if present {
		e.last = now
		e.lastedEnough = e.lastedEnough || e.total >= after || now.Sub(e.began) >= max(after, loopAfter)
	}
}

// isFiring reports whether the trouble has lasted long enough, and is there or has shown that it returns.
func (e *episode) isFiring() bool { return e.lastedEnough && (e.present || e.returned) }

// message is what is posted. It says that all is resolved if it has no findings.
type message struct {
	since    time.Time
	findings []Finding
	// downgraded means that the critical findings are resolved.
	downgraded bool
	// until is when a resolved trouble was last seen, and was its title.
	until time.Time
	was   string
}

// topic tells findings apart. A warning that turns critical is news.
type topic struct {
	key   string
	level Level
}

// timing decides which checks lead to a message. It times the overall level, so that one cause may give way to another.
type timing struct {
	observedAt time.Time
	// critical is the time with a critical finding, and troubled that with any.
	critical, troubled episode
	// topics times each finding, so that a passing one adds no message to an open alert.
	topics map[topic]*episode

	// open is the level of the alert that the chat has, or "". It has been there from openSince until openLast.
	open                Level
	openSince, openLast time.Time
	// posted has when each topic of its messages was last posted, or found to last.
	posted             map[topic]time.Time
	postedAt, closedAt time.Time
	// title is the first one of the open alert.
	title string
}

// observe adds the findings of a check, the critical ones first. It returns the message that is due, or nil.
// The message counts as posted from then on, whether or not it reaches the chat. The first case also raises an open warning to critical.
func (t *timing) observe(findings []Finding, now time.Time) *message {
	t.advance(findings, now)

	switch {
	case t.open != Critical && t.critical.lastedEnough && t.critical.present:
		t.open = Critical
		t.openSince, t.openLast = t.critical.began, now
	case t.open == "" && t.troubled.lastedEnough && hasWarning(findings):
		t.open = Warning
		t.openSince, t.openLast = t.troubled.began, now
	case t.open == "":
		return nil
	case t.isOver(now):
		return t.close(findings, now)
	case slices.ContainsFunc(findings, t.isNews): // an update of the open alert
	case t.open == Critical && t.critical.present && now.Sub(t.postedAt) >= repeatEvery: // a reminder
	default:
		return nil
	}
	return t.post(findings, now)
}

// advance adds a check to all episodes.
func (t *timing) advance(findings []Finding, now time.Time) {
	if t.topics == nil {
		t.topics, t.posted = map[topic]*episode{}, map[topic]time.Time{}
	}
	t.observedAt = now

	afterOf := map[topic]time.Duration{}
	soonest := map[Level]time.Duration{Critical: CriticalAfter, Warning: warningAfter}
	for _, f := range findings {
		afterOf[f.topic()] = f.dueAfter()
		soonest[f.Level] = min(soonest[f.Level], f.dueAfter())
		if t.topics[f.topic()] == nil {
			t.topics[f.topic()] = &episode{}
		}
	}

	t.critical.observe(hasCritical(findings), soonest[Critical], now)
	t.troubled.observe(len(findings) > 0, soonest[Warning], now)
	for name, s := range t.topics {
		after, present := afterOf[name]
		s.observe(present, after, now)
		if s.began.IsZero() {
			delete(t.topics, name)
		}
	}

	for name, last := range t.posted {
		if _, present := afterOf[name]; present && t.topics[name].lastedEnough {
			t.posted[name] = now
		} else if now.Sub(last) >= relapseOverAfter { // If it returns, that is another incident.
			delete(t.posted, name)
		}
	}

	if t.critical.present || (t.open == Warning && t.troubled.present) {
		t.openLast = now
	}
}

// isOver reports whether the trouble of the open alert has been gone for long enough to close it.
func (t *timing) isOver(now time.Time) bool {
	if gap := t.openSince.Sub(t.closedAt); gap > 0 && gap < relapseWithin {
		return now.Sub(t.openLast) >= relapseOverAfter
	}
	return now.Sub(t.openLast) >= overAfter
}

// isNews reports whether a finding has lasted, and is missing from the messages of the open alert.
func (t *timing) isNews(f Finding) bool {
	wasCritical := !t.posted[topic{f.Key, Critical}].IsZero()
	isKnown := t.wasPosted(f) || wasCritical
	return t.belongs(f) && !isKnown && t.topics[f.topic()].lastedEnough
}

// belongs reports whether a finding may be in a message of the open alert. A critical one that has not lasted stays out of a warning.
func (t *timing) belongs(f Finding) bool {
	return f.Level == Warning || t.open == Critical
}

func (t *timing) wasPosted(f Finding) bool { return !t.posted[f.topic()].IsZero() }

// post returns the message of the open alert, and records which findings it has told.
// At least one finding must belong into the message: any for a critical alert, and a warning otherwise.
func (t *timing) post(findings []Finding, now time.Time) *message {
	m := &message{since: t.openSince}
	for _, f := range findings {
		if t.belongs(f) {
			t.posted[f.topic()] = now
			m.findings = append(m.findings, f)
		}
	}
	t.postedAt = now
	t.title = cmp.Or(t.title, m.findings[0].Title)
	return m
}

// close ends the open alert. If warnings are left of a critical one, they are the open alert from now on.
// left has no critical finding, because one would have kept the alert from being over.
func (t *timing) close(left []Finding, now time.Time) *message {
	clear(t.posted)
	t.closedAt = now
	if len(left) == 0 {
		m := &message{since: t.openSince, until: t.openLast, was: t.title}
		t.open, t.title = "", ""
		t.troubled = episode{}
		return m
	}

	t.open, t.openLast = Warning, now
	m := t.post(left, now)
	m.downgraded = true
	return m
}

func (f Finding) topic() topic { return topic{f.Key, f.Level} }

// dueAfter returns how long a finding must last.
func (f Finding) dueAfter() time.Duration {
	switch {
	case f.AtOnce:
		return 0
	case f.Level == Critical:
		return CriticalAfter
	}
	return warningAfter
}

func hasCritical(all []Finding) bool {
	return slices.ContainsFunc(all, func(f Finding) bool { return f.Level == Critical })
}

func hasWarning(all []Finding) bool {
	return slices.ContainsFunc(all, func(f Finding) bool { return f.Level == Warning })
}
