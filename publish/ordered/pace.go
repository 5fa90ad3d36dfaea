package ordered

import "time"

const (
	// backlog is the number of rows, in flight or waiting, from which a stream is measured. Fewer would show the network's latency.
	backlog      = 256
	backlogLasts = time.Second

	// So many rows are batched before a race, or fewer in a small window. Each race that single messages lose multiplies them.
	leastBatched, patienceGrows, mostBatched = 2500, 50, 1_000_000
	// Single messages begin with the time of firstLead batched rows as their lead, and can save up mostLead for a busy moment.
	firstLead, mostLead = 750, 8000
	raceLasts           = 3 * time.Second

	// leastSingles may always be in flight, and more while none waits in the server for longer than longestQueue.
	leastSingles = 32
	longestQueue = 50 * time.Millisecond
)

// pace chooses between single messages, and gathering the rows of all aggregates into atomic batches. Batches are much faster if the server
// syncs each write, which a client cannot ask, and else a little slower. So a backlog begins with batches. Single messages then race
// against their time, until they have lost their lead. A stream with replicas keeps to batches.
type pace struct {
	replicated, gathers        bool
	window                     int // Options.MaxInFlight
	backlogUntil, singlesUntil time.Time

	answered, batchAnswered time.Time // of the last acknowledgement
	owed                    int       // rows of a backlog that are still in flight

	// A server answers several batches at once, so only their sum shows the time for a row.
	worked            time.Duration
	batched, patience int           // rows since the last race, and before the next
	lead              time.Duration // of single messages, without firstLead

	moreSingles int
	quickest    time.Duration // answer so far
}

// limits reports whether further single messages must wait. A row that is sent can no longer join a batch, and delays newer events.
func (m *pace) limits(inFlight int) bool { return inFlight >= leastSingles+m.moreSingles }

// choose sets gathers. rows are in flight or waiting.
func (m *pace) choose(rows int, now time.Time) {
	if rows >= backlog {
		m.backlogUntil = now.Add(backlogLasts)
	}
	m.gathers = now.Before(m.backlogUntil) && !now.Before(m.singlesUntil)
}

// measure records the acknowledgement of n rows that were sent at a time. inFlight includes them.
func (m *pace) measure(n int, sent time.Time, inFlight, waiting int, now time.Time) {
	latency := now.Sub(sent)
	took := min(latency, now.Sub(m.answered))
	if m.quickest == 0 || latency < m.quickest {
		m.quickest = latency
	}
	losing := now.Before(m.singlesUntil) && m.lead < -firstLead*m.each()/2
	if latency > m.quickest+longestQueue {
		m.moreSingles = max(0, m.moreSingles-1)
	} else if !m.gathers && !losing && m.limits(2*inFlight) {
		m.moreSingles++
	}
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
	m.answered, m.owed = now, m.owed-n
	m.choose(inFlight+waiting, now)
}

func (m *pace) timeBatch(n int, took time.Duration, now time.Time) {
	if m.gathers && !m.singlesUntil.IsZero() { // a race has ended
		m.worked, m.batched, m.singlesUntil = 0, 0, time.Time{}
	}
	m.worked, m.batched, m.batchAnswered = m.worked+took, m.batched+n, now
	if m.gathers && m.batched >= max(min(leastBatched, m.window*2/3), m.patience) {
		m.lead, m.singlesUntil = max(0, m.lead), now.Add(raceLasts)
	}
}

func (m *pace) each() time.Duration { return m.worked / time.Duration(m.batched) }

func (m *pace) race(took time.Duration, inFlight int, now time.Time) {
	m.lead = min(m.lead+m.each()-took, mostLead*m.each())
	if m.lead+time.Duration(firstLead+inFlight)*m.each() < 0 { // the others may be answered in the same moment
		m.singlesUntil, m.moreSingles, m.patience = now, 0, min(patienceGrows*max(leastBatched, m.patience), mostBatched)
	} else if m.lead > firstLead*m.each() {
		m.patience = 0
	}
}
