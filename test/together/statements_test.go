package together_test

import (
	"regexp"
	"slices"
	"strings"
)

// cause is a reason for which a process may end with an exit code other than 0.
type cause struct {
	codes  []int
	says   string // a regular expression
	isTrue func(*history, *actor) bool
}

// causes lists them all. Any other failure is a fault.
var causes = []cause{
	{[]int{3, 4}, `is lost|does not exist`, func(h *history, a *actor) bool {
		return h.lacksSlot() && h.meetsIncident(a) && !(a.role == replica && h.replacesSlot())
	}},
	{[]int{3, 6}, `has lost messages`, func(h *history, a *actor) bool { return h.state == purgedStream && h.meetsIncident(a) }},
	{[]int{2, 3, 4, 6}, `never started|first start|does not exist`, func(h *history, a *actor) bool {
		return a.role != replica && h.state == firstStart && a.found != started
	}},
	{[]int{2, 3}, `holds|is held by|is running|may still be running`, func(h *history, a *actor) bool { return a.role != replica && h.hasRival(a) }},
	{[]int{4}, `replay of this source is unfinished`, func(h *history, a *actor) bool { return a.role == repairer && h.hasRival(a) }},
	{[]int{2}, `rows: deleted|poll.published: delete`, func(h *history, a *actor) bool { return a.role != replica && !h.keepsRows() }},
	{[]int{2}, `interrupted first start`, func(h *history, _ *actor) bool { return h.outbox == deleting && h.wasInterrupted() }},
	{[]int{3}, `(?s)no row.*missing +0\b.*duplicated +0\b.*out of order +(0|not)\b`, func(h *history, _ *actor) bool {
		return h.outbox == cleaned || h.has(maintainer)
	}},
	{[]int{3}, `confirmed only up to`, func(_ *history, a *actor) bool { return a.role == maintainer }},
	{[]int{3}, `no record that it is polled`, func(h *history, a *actor) bool {
		return a.role == maintainer && h.state == firstStart && a.found != started
	}},
	{[]int{5, 6}, timesOut.String(), func(_ *history, a *actor) bool { return a.held }},

	// What is left of a removed source can look like any incident. But a slot is not removed under the process that has taken it.
	{[]int{2, 3, 4, 6, 7}, ``, func(h *history, a *actor) bool {
		return h.mayBeRemoved() && (h.mode.Polls() || !a.logs("created the slot") && (a.role != replica || !a.isActive()))
	}},
}

var (
	timesOut        = regexp.MustCompile(`deadline exceeded| timeout\b|no answer|does not answer|did not run for a while`)
	advisesRenaming = regexp.MustCompile(`source\.name|source: \{name`)
	// remove cannot know whose bridge runs, and so advises on both cases.
	advisesStopping = regexp.MustCompile(`if it is yours, stop all its instances.*`)
)

// checkStatement checks what an actor has said at its end.
func (h *history) checkStatement(a *actor) {
	said := a.statement()
	if advisesRenaming.MatchString(advisesStopping.ReplaceAllString(said, "")) {
		h.fault("%s advises to rename the source", a)
	}
	if _, failure, found := strings.Cut(said, "tidegate: "); found && a.code != 3 { // the plan before it is not the cause
		said = failure
	}
	explains := func(c cause) bool {
		return slices.Contains(c.codes, a.code) && regexp.MustCompile(c.says).MatchString(said) && c.isTrue(h, a)
	}
	switch {
	case a.killed || a.stopped && a.code == 0:
	case a.code == 0 && a.role != replica:
		h.checkSuccess(a)
	case !slices.ContainsFunc(causes, explains):
		h.fault("%s ends with %d, without a true cause", a, a.code)
	}
}

// hasRestored reports whether a command has said that no row is missing any more.
func (a *actor) hasRestored() bool {
	restores := a.role == recoverer || a.role == replayer || a.role == repairer
	return restores && a.ended() && a.code == 0 && !strings.Contains(a.output, "No row was compared")
}

// checkSuccess checks that a command which publishes missing rows has left nothing of the incident.
func (h *history) checkSuccess(a *actor) {
	if !a.hasRestored() || h.state == firstStart || h.mayBeRemoved() {
		return
	}
	if a.role != repairer && h.HasOpenGap(h) { // a repair closes only a gap that it has found at its start
		h.fault("%s ends with 0, but a gap is open", a)
	}
	if rows := h.lacking(func(r *row) bool { return r.purged || r.beforeSlot }); len(rows) > 0 {
		h.fault("%s ends with 0, but the stream lacks the rows %v", a, rows)
	}
}

// meetsIncident reports whether an actor began before a command had ended the incident.
func (h *history) meetsIncident(a *actor) bool {
	return !h.anyActor(func(b *actor) bool { return b.endedIncident(h.state) && b.end.Before(a.began) })
}

// endedIncident reports whether a command has said that the bridge can start again.
func (a *actor) endedIncident(s state) bool {
	return a.hasRestored() || a.role == accepter && s == purgedStream && a.ended() && a.code == 0
}

// hasRival reports whether another process ran beside an actor. The claims of a killed one outlast it.
func (h *history) hasRival(a *actor) bool {
	return h.anyActor(func(b *actor) bool { return b != a && (!b.ended() || b.end.After(a.began) || b.killed) })
}

// mayHaveActed reports whether an actor in a role has not refused to act, so far.
func (h *history) mayHaveActed(r role) bool {
	return h.anyActor(func(a *actor) bool { return a.role == r && (!a.ended() || a.code == 0 || a.wasInterrupted()) })
}

func (h *history) mayBeRemoved() bool { return h.mayHaveActed(remover) }

// wasInterrupted reports whether an actor was killed, or was held for so long that it has ended its session by itself.
func (a *actor) wasInterrupted() bool { return a.killed || a.held && timesOut.MatchString(a.output) }

func (h *history) wasInterrupted() bool { return h.anyActor((*actor).wasInterrupted) }
