package detect

import (
	"regexp"
	"slices"
)

// jobQueue is the reason to skip a table that the application's own workers read.
const jobQueue = "it looks like a job queue, whose jobs must stay for the application's workers"

var (
	queueTable  = regexp.MustCompile(`\b(queues?|jobs?|tasks?|work)\b`)
	relayedName = regexp.MustCompile(`publish|relay|forward`) // of a mark. Jobs are dispatched and sent too.
)

// isQueue reports whether a table that has the columns of an outbox may as well hold the application's jobs.
func (g *guess) isQueue() bool {
	holdsEvents := g.t.isNamedOutbox() || g.native || g.hasAggregate()
	isRelayed := relayedName.MatchString(fold(g.mark.Column + g.mark.Done + g.mark.At))
	if holdsEvents || isRelayed {
		return false
	}
	return g.t.called("queue queuename jobtype jobname tasktype taskname handler") != nil || queueTable.MatchString(words(g.t.bareName()))
}

// hasOutboxQueue reports whether only selects nothing but queues that are named outbox.
func hasOutboxQueue(r *relation, only filter) bool {
	queues := only[r.nameOf("queuename")]
	return queues != nil && every(queues, func(name string) bool { return outboxTable.MatchString(words(name)) })
}

// withoutQueues separates the job queues that tidegate does not publish yet from the other guesses. If a database has no other outbox, a
// queue that is named outbox is taken for it. That queue is in rest.
func withoutQueues(taken []*guess) (rest, queues []*guess) {
	isQueue := func(g *guess) bool { return g.isQueue() && !g.Streamed && !g.Polled }
	alone := !slices.ContainsFunc(taken, func(g *guess) bool { return !isQueue(g) })
	for _, g := range taken {
		if isQueue(g) && (!alone || !hasOutboxQueue(g.t, g.only)) {
			queues = append(queues, g)
		} else {
			rest = append(rest, g)
		}
	}
	return rest, queues
}
