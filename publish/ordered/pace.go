package ordered

import "time"

const (
	// backlog is the number of rows, in flight or waiting, from which a stream is measured. Fewer would show the network's latency.
	backlog      = 256
	backlogLasts = time.Second

	// trialBatches are timed before a race, and no more are in flight meanwhile.
	trialBatches = 2
	// After single messages have lost, firstPatience rows are batched. Each further loss multiplies that by patienceGrows, up to mostBatched.
	firstPatience = 125_000
	patienceGrows = 50
	mostBatched   = 1_000_000
	// Single messages begin with the time of firstLead batched rows as their lead, and can save up mostLead for a busy moment.
	firstLead = 750
	mostLead  = 8000
	raceLasts = 3 * time.Second

	// leastSingles may always be in flight, and more while none waits in the server for longer than longestQueue.
	leastSingles = 32
	longestQueue = 40 * time.Millisecond

	// An event can pass Bulk rows only until they are sent. So these replace longestQueue, and maxBatch in a trial, while there are any.
	longestBulkQueue = 20 * time.Millisecond
	bulkTrialBatch   = maxBatch / 4
)

// pace chooses between single messages, and gathering the rows of all aggregates into atomic batches. Batches are much faster if the server
// syncs each write, which a client cannot ask, and else a little slower. So a backlog begins with batches. Single messages then race
// against their time, until they have lost their lead. A stream with replicas keeps to batches.
type pace struct {
	// replicated is set for a stream with replicas, which never races.
	replicated bool
	// gathers is the present choice: the rows of all aggregates are batched.
	gathers bool
	// window is Options.MaxInFlight.
	window int
	// backlogUntil is when the last backlog no longer counts.
	backlogUntil time.Time
	// bulkUntil is when the last Bulk row no longer counts, and bulk says that it still does.
	bulkUntil time.Time
	bulk      bool
	// singlesUntil is when the race ends. It becomes zero with the first gathered batch that is timed afterwards.
	singlesUntil time.Time

	// answered is when the last acknowledgement arrived, and batchAnswered when that of the last timed batch did.
	answered, batchAnswered time.Time
	// owed counts the rows of a backlog that are still in flight. Only their answers are timed.
	owed int

	// worked is how long the batches since the last race took. A server answers several at once, so only the sum shows the time for a row.
	worked time.Duration
	// batched counts the rows of those batches.
	batched int
	// patience is how many rows must be batched before the next race, after single messages have lost.
	patience int
	// lead is how far single messages are ahead of the time that batches would have taken, without firstLead.
	lead time.Duration

	// moreSingles is how many single messages may be in flight besides leastSingles.
	moreSingles float64
	// quickest is the shortest time that any answer took.
	quickest time.Duration
}

// limits reports whether further single messages must wait. A row that is sent can no longer join a batch, and delays newer events.
func (m *pace) limits(inFlight int) bool { return inFlight >= leastSingles+int(m.moreSingles) }

// isTrial reports whether rows are gathered only to time the batches.
func (m *pace) isTrial() bool { return m.gathers && m.patience == 0 && !m.replicated }

// fullBatch returns the most rows of a batch. Half of the window leaves room for other aggregates.
func (m *pace) fullBatch() int {
	if m.bulk && m.isTrial() {
		return min(bulkTrialBatch, m.window/2)
	}
	return min(maxBatch, m.window/2)
}

// trialRows returns how many rows a trial has in flight, and how many it times.
func (m *pace) trialRows() int { return trialBatches * m.fullBatch() }

// choose sets gathers. rows are in flight or waiting.
func (m *pace) choose(rows int, now time.Time) {
	if rows >= backlog {
		m.backlogUntil = now.Add(backlogLasts)
	}
	m.bulk = now.Before(m.bulkUntil)
	m.gathers = now.Before(m.backlogUntil) && !now.Before(m.singlesUntil)
}

// measure records the acknowledgement of n rows that were sent at a time. inFlight includes them.
func (m *pace) measure(n int, sent time.Time, inFlight, waiting int, now time.Time) {
	latency := now.Sub(sent)
	took := min(latency, now.Sub(m.answered))
	if m.quickest == 0 || latency < m.quickest {
		m.quickest = latency
	}
	m.adjustSingles(latency-m.quickest, inFlight, now)
	if inFlight+waiting >= backlog {
		m.owed = inFlight
	}
	switch {
	case m.owed <= 0 || m.replicated:
	case n > 1:
		m.timeBatch(n, min(latency, now.Sub(m.batchAnswered)), now)
	case now.Before(m.singlesUntil):
		m.race(took, inFlight, now)
	}
	m.answered = now
	m.owed -= n
	m.choose(inFlight+waiting, now)
}

// adjustSingles moves the limit on single messages towards the one at which they wait in the server for as long as they may. The steps
// shrink near that point, because an answer shows the queue as it was a round trip ago.
func (m *pace) adjustSingles(queued time.Duration, inFlight int, now time.Time) {
	allowed := longestQueue
	if m.bulk {
		allowed = longestBulkQueue
	}
	spare := max(1-float64(queued)/float64(allowed), -1)
	losing := now.Before(m.singlesUntil) && m.lead < -firstLead*m.each()/2
	switch {
	case spare < 0:
		m.moreSingles = max(0, m.moreSingles+spare/2)
	case !m.gathers && !losing && m.limits(2*inFlight):
		m.moreSingles += spare * spare
	}
}

// timeBatch records how long a batch of n rows took, and begins a race once enough rows were batched.
func (m *pace) timeBatch(n int, took time.Duration, now time.Time) {
	if m.gathers && !m.singlesUntil.IsZero() { // a race has ended
		m.worked = 0
		m.batched = 0
		m.singlesUntil = time.Time{}
	}
	m.worked += took
	m.batched += n
	m.batchAnswered = now
	if m.gathers && m.batched >= max(min(m.trialRows(), m.window*2/3), m.patience) {
		m.lead = max(0, m.lead)
		m.singlesUntil = now.Add(raceLasts)
	}
}

// each returns the average time of a batched row.
func (m *pace) each() time.Duration { return m.worked / time.Duration(m.batched) }

// race records how long a single message took, and ends the race if single messages have lost their lead.
func (m *pace) race(took time.Duration, inFlight int, now time.Time) {
	m.lead = min(m.lead+m.each()-took, mostLead*m.each())
	if m.lead+time.Duration(firstLead+inFlight)*m.each() < 0 { // the others may be answered in the same moment
		m.singlesUntil = now
		m.moreSingles = 0
		m.patience = min(max(patienceGrows*m.patience, firstPatience), mostBatched)
	} else if m.lead > firstLead*m.each() {
		m.patience = 0
	}
}
