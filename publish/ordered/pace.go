package ordered

import "time"

// A stream with replicas stores a backlog faster in atomic batches, and so does a server that syncs each write to disk. On other servers
// single messages are faster. A client cannot ask whether a server syncs, so the publisher measures how long the stream takes for a row:
//
//   - If single messages were quick lately, the server does not sync. A slow round then means that a machine is busy.
//   - Otherwise, if they are slow for several rounds, it tries batches.
//   - It keeps to batches while they are clearly faster, and measures single messages again after a period.
const (
	// round is how much of the stream's working time makes one measurement.
	round = 50 * time.Millisecond
	// rounds is how many rounds in a row must speak against a mode, because a process can wait a whole round for a core.
	rounds = 4
	// doubtfulRounds is how many slow rounds are needed if a single message takes less than twice slowRow. A server that has just
	// started can be that slow without syncing.
	doubtfulRounds = 16
	// A single message is slow above slowRow. Below quickRow it cannot have had a sync of its own.
	slowRow, quickRow = 90 * time.Microsecond, 45 * time.Microsecond
	// The first period is short, so that an error costs little.
	firstPeriod, longestPeriod = 8 * time.Second, time.Minute

	// Only a backlog is measured: so many rows in flight, and so many together with those that wait. Fewer would show the network's latency.
	backlogInFlight, backlog = 24, 256
	// leastSingles may always be in flight.
	leastSingles = 256
)

// pace chooses between two modes for a stream: single messages, or gathering the rows of all aggregates into atomic batches.
type pace struct {
	replicated bool

	gathers bool
	until   time.Time     // when gathering ends, or before which it does not begin again
	again   bool          // single messages were slow before the last period too
	against int           // rounds in a row that speak against the mode
	single  time.Duration // the best time for a row in the last slow rounds of single messages
	singles int           // how many single messages the stream stores in a round: a moving average

	answered time.Time     // of the last acknowledgement
	owed     int           // rows of a backlog that are still in flight
	worked   time.Duration // in this round
	stored   int           // in this round
}

// limits reports whether further single messages must wait. A row that is sent can no longer join a batch, and delays newer events.
func (m *pace) limits(inFlight int) bool { return inFlight >= max(leastSingles, m.singles) }

// measure records the acknowledgement of n rows that were sent at a time. inFlight includes them.
func (m *pace) measure(n int, sent time.Time, inFlight, waiting int, now time.Time) {
	took := min(now.Sub(sent), now.Sub(m.answered))
	m.answered = now
	if m.gathers && !now.Before(m.until) { // one slow round is then enough to gather again
		m.gathers, m.against, m.worked, m.stored, m.again = false, rounds-1, 0, 0, true
		return
	}
	if inFlight >= backlogInFlight && inFlight+waiting >= backlog {
		if m.replicated {
			m.gathers, m.until = true, now.Add(firstPeriod)
			return
		}
		m.owed = inFlight
	}
	counts := m.owed > 0 && m.gathers == (n > 1)
	if m.owed = max(0, m.owed-n); !counts {
		return
	}
	// A server answers many messages at once. A round ends before such a group, so that it counts all rows for which it counts the time.
	if m.worked >= round && took > 0 {
		m.endRound(m.worked/time.Duration(m.stored), now)
		if m.worked, m.stored = 0, 0; m.gathers != (n > 1) {
			return
		}
	}
	m.worked, m.stored = m.worked+took, m.stored+n
}

// endRound decides on the mode. each is the time for a row in the round.
func (m *pace) endRound(each time.Duration, now time.Time) {
	poor := each >= m.single*3/4
	if !m.gathers {
		if each < quickRow {
			m.until, m.again = now.Add(longestPeriod), false
		}
		if m.against == 0 || each < m.single {
			m.single = each
		}
		m.singles, poor = (3*m.singles+int(round/max(each, 1)))/4, each > slowRow && !now.Before(m.until)
	}
	if m.against++; !poor {
		m.against = 0
	}
	needed := rounds
	if !m.gathers && !m.again && m.single < 2*slowRow {
		needed = doubtfulRounds
	}
	if m.against >= needed {
		period := longestPeriod
		if !m.gathers && !m.again {
			period = firstPeriod
		}
		m.gathers, m.against, m.until = !m.gathers, 0, now.Add(period)
	}
}
