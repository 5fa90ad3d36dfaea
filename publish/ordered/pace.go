package ordered

import (
	"time"
)

// A server that syncs each write to disk stores an atomic batch much faster than the same rows as single messages. On other servers
// single messages are faster. A client cannot ask which kind it has, so the publisher measures how long acknowledgements take. It
// takes one measurement, called a round, in each round trip.
const (
	// slowRow is the time for each single message above which batches are tried. A server that does not sync needs far less, even on a busy
	// machine.
	slowRow = 90 * time.Microsecond
	// A round counts only if it has roundRows rows, and at least backlog together with the waiting rows. With fewer it measures the
	// network's latency, and not the server.
	roundRows, backlog = 24, 256
	// rounds is how many consecutive rounds must agree before the mode changes, so that one pause of client or server does not change
	// it.
	rounds = 3

	// firstSingles bounds the single messages in flight at first, and after a slow round. A server answers only when it has stored all that
	// it has received, and rows that are sent can no longer join a batch. Each quick round doubles the bound, until messages queue at the
	// server for queueTime. More would only take memory, and delay new events.
	firstSingles = 256
	queueTime    = 20 * time.Millisecond

	// Batches are sent for a period, and then single messages are measured again. The period doubles while they stay slow.
	firstPeriod, longestPeriod = 8 * time.Second, time.Minute
)

// pace chooses between two modes for a stream: single messages, or gathering the rows of all aggregates into atomic batches.
type pace struct {
	gathers bool
	until   time.Time     // when gathering ends, or before which it does not begin again
	period  time.Duration // how long gathering lasts
	single  time.Duration // the time per message in the last slow round of single messages

	against  int           // consecutive rounds that favour the other mode
	doubled  int           // how often firstSingles is doubled
	shortest time.Duration // the shortest wait for an acknowledgement, about the network's round trip; it slowly rises, as that may change

	stored, storedThen int       // rows acknowledged so far, and by the end of the last round
	then               time.Time // when the last round ended
	idled              bool      // the stream has been without work at some time since then
	gathered           int       // the value of stored once the last batch of a period is acknowledged
}

// limits reports whether so many single messages are in flight that further ones must wait.
func (m *pace) limits(inFlight int) bool { return inFlight>>m.doubled >= firstSingles }

// isNear reports whether the round trip is so short that three batches in flight keep the server busy.
func (m *pace) isNear() bool { return m.shortest < queueTime/2 }

// measure records that n rows were acknowledged; r is the last. inFlight rows were sent after them, and waiting rows are not sent yet.
func (m *pace) measure(r *Row, n, inFlight, waiting int, now time.Time) {
	if m.stored += n; m.gathers && (m.against == 0 || inFlight+waiting == 0) && !now.Before(m.until) {
		m.gathers, m.against, m.period, m.gathered = false, rounds-2, min(2*m.period, longestPeriod), m.stored+inFlight
	}
	if m.stored <= m.gathered { // single messages have waited behind the last batches
		m.then, m.idled = now, true
		return
	}
	wait := now.Sub(r.sentAt)
	if wait > 0 && (m.shortest == 0 || wait < m.shortest) {
		m.shortest = wait
	}
	// The server may have stored those in flight too, and answer all at once. Counting them avoids overestimating the time per row.
	rows := m.stored - r.storedBefore + inFlight
	m.idled = m.idled || inFlight+waiting == 0 || m.then.IsZero()
	if wait == 0 || r.sentAt.Before(m.then) || m.gathers != (n > 1) || rows < roundRows || rows+waiting < backlog {
		return
	}
	each := wait / time.Duration(rows)
	if !m.idled { // the time since the last round is exact
		each = now.Sub(m.then) / time.Duration(m.stored-m.storedThen)
	}
	switch {
	case m.gathers && each < m.single*3/4:
		m.against = 0
	case m.gathers: // the rows are large, or the machine is merely busy
		if m.against++; m.against == rounds {
			m.gathers, m.against, m.until, m.period = false, 0, now.Add(longestPeriod/4), 0
			if each > m.single {
				m.until = now.Add(longestPeriod)
			}
		}
	case m.idled && each < slowRow && each >= slowRow/2: // too close to tell without the exact time
	case each < slowRow || wait < slowRow/4*time.Duration(rows) || now.Before(m.until): // with a short wait, it is the rows that come slowly
		m.against, m.period = 0, 0
		m.adapt(wait-2*m.shortest, rows)
	default:
		if m.against++; m.against == rounds {
			m.period = max(m.period, firstPeriod)
			m.gathers, m.against, m.until = true, 0, now.Add(m.period)
		}
		m.single, m.doubled = each, 0
	}
	m.then, m.storedThen, m.idled = now, m.stored, false
}

// adapt doubles or halves the limit on single messages in flight. queued is about how long the rows of the last round waited at the
// server, and rows is their number.
func (m *pace) adapt(queued time.Duration, rows int) {
	switch {
	case queued < queueTime/2 && m.limits(rows):
		m.doubled++
	case queued > 2*queueTime && m.doubled > 0:
		m.doubled--
	}
	m.shortest += max(0, queued) / 256
}
