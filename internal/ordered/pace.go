package ordered

import "time"

const (
	// minBacklogRows is the number of rows, in flight or waiting, from which a stream is measured. Fewer would show the network's latency.
	minBacklogRows = 256
	// backlogExpiry is how long a backlog, or a Bulk row, still counts after it was last seen.
	backlogExpiry = time.Second

	// trialBatches is how many batches a trial times. No more are in flight meanwhile, because new events would wait behind them.
	trialBatches = 2
	// singlesPhase is how long single messages are sent, if they keep up, before batches are timed again.
	singlesPhase = 3 * time.Second

	// These give pace.backoffRows: 125,000 after single messages were too slow once, and 1,000,000 from the second time on.
	firstBackoffRows  = 125_000
	backoffRowsFactor = 50
	maxBackoffRows    = 1_000_000

	// Single messages may fall behind batches by the time of toleratedLagRows batched rows.
	toleratedLagRows = 750
	// If they are faster, they can save the time of maxSavedRows batched rows for a moment in which the server is busy.
	maxSavedRows = 8000

	// minSingles single messages may always be in flight, and more while none waits in the server for longer than maxQueueDelay.
	minSingles    = 32
	maxQueueDelay = 40 * time.Millisecond

	// An event can pass Bulk rows only until they are sent. So these replace maxQueueDelay, and maxBatch in a trial, while there are any.
	maxBulkQueueDelay = 20 * time.Millisecond
	bulkTrialBatch    = maxBatch / 4
)

// pace chooses between single messages, and gathering the rows of all aggregates into atomic batches. Batches are much faster if the server
// syncs each write, and else a little slower. A client cannot ask whether it does, and a fixed threshold would fit only one disk. So pace
// times both. It affects only speed and latency, never the order within an aggregate.
//
// Without a backlog, nothing is gathered. A backlog goes through these phases, and begins with a trial:
//
//	Phase     Sends            Ends                    Next
//	trial     batches          after trialBatches      singles
//	singles   single messages  after singlesPhase      trial, or back-off while backoffRows is set
//	                           when they are too slow  back-off
//	back-off  batches          after backoffRows rows  singles
//
// The backlog of a stream with replicas is always gathered.
type pace struct {
	// replicated is set for a stream with replicas.
	replicated bool
	// gathers is the present choice: the rows of all aggregates are batched.
	gathers bool
	// maxInFlight is Options.MaxInFlight.
	maxInFlight int
	// backlogUntil is when the last backlog no longer counts.
	backlogUntil time.Time
	// bulkUntil is when the last Bulk row no longer counts, and bulk says that it still does.
	bulkUntil time.Time
	bulk      bool
	// singlesUntil is when the singles phase ends. It becomes zero with the first gathered batch that is timed afterwards.
	singlesUntil time.Time

	// lastAckAt is when the last acknowledgement arrived, and lastBatchAckAt when that of the last timed batch did.
	lastAckAt, lastBatchAckAt time.Time
	// rowsToTime counts the rows of a backlog that are still in flight. Acknowledgements are timed only while it is positive.
	rowsToTime int

	// batchTime is how long the batches since the last singles phase took. A server answers several at once, so only the sum shows the time for a row.
	batchTime time.Duration
	// batchRows counts the rows of those batches.
	batchRows int
	// backoffRows is how many rows must be batched before single messages, which were too slow, are tried again. It is 0 at first, and once
	// they were clearly faster.
	backoffRows int
	// timeSaved is how much less time single messages took than batches would have. It is negative if they are slower.
	timeSaved time.Duration

	// extraSingles is how many single messages may be in flight besides minSingles.
	extraSingles float64
	// minLatency is the shortest time that any acknowledgement took. What another takes beyond it counts as time in the server's queue.
	minLatency time.Duration
}

// atSinglesLimit reports whether further single messages must wait. A row that is sent can no longer join a batch, and delays newer events.
func (p *pace) atSinglesLimit(inFlight int) bool { return inFlight >= minSingles+int(p.extraSingles) }

// isTrial reports whether rows are gathered only to time the batches.
func (p *pace) isTrial() bool { return p.gathers && p.backoffRows == 0 && !p.replicated }

// inSinglesPhase reports whether single messages are being compared with the batches before them.
func (p *pace) inSinglesPhase(now time.Time) bool { return now.Before(p.singlesUntil) }

// fullBatch returns the most rows of a batch. Half of the window leaves room for other aggregates.
func (p *pace) fullBatch() int {
	if p.bulk && p.isTrial() {
		return min(bulkTrialBatch, p.maxInFlight/2)
	}
	return min(maxBatch, p.maxInFlight/2)
}

// trialRows returns how many rows a trial has in flight.
func (p *pace) trialRows() int { return trialBatches * p.fullBatch() }

// choose updates gathers and bulk. rows counts those in flight and those that wait.
func (p *pace) choose(rows int, now time.Time) {
	if rows >= minBacklogRows {
		p.backlogUntil = now.Add(backlogExpiry)
	}
	p.bulk = now.Before(p.bulkUntil)
	p.gathers = now.Before(p.backlogUntil) && !p.inSinglesPhase(now)
}

// measure records the acknowledgement of a single message or, if n is above 1, of a batch of n rows. inFlight still includes them.
func (p *pace) measure(n int, sent time.Time, inFlight, waiting int, now time.Time) {
	latency := now.Sub(sent)
	if p.minLatency == 0 || latency < p.minLatency {
		p.minLatency = latency
	}
	p.adjustSinglesLimit(latency-p.minLatency, inFlight, now)

	if inFlight+waiting >= minBacklogRows {
		p.rowsToTime = inFlight
	}
	// Messages in flight overlap, so each counts only from the acknowledgement before it. If two are sent together, and are
	// acknowledged after 10 and 12 ms, they took 10 and 2 ms.
	switch {
	case p.rowsToTime <= 0 || p.replicated:
	case n > 1:
		p.timeBatch(n, min(latency, now.Sub(p.lastBatchAckAt)), now)
	case p.inSinglesPhase(now):
		p.timeSingle(min(latency, now.Sub(p.lastAckAt)), inFlight, now)
	}

	p.lastAckAt = now
	p.rowsToTime -= n
	p.choose(inFlight+waiting, now)
}

// adjustSinglesLimit moves the limit on single messages towards the one at which they wait in the server for as long as they may. The steps
// shrink near that point, because an answer shows the queue as it was a round trip ago. With 40 ms allowed, a queueDelay of 0, 20, 60 and
// 80 ms or more changes the limit by +1, +0.25, -0.25 and -0.5. It rises only while half of it is in use.
func (p *pace) adjustSinglesLimit(queueDelay time.Duration, inFlight int, now time.Time) {
	allowed := maxQueueDelay
	if p.bulk {
		allowed = maxBulkQueueDelay
	}

	headroom := max(1-float64(queueDelay)/float64(allowed), -1)
	fallingBehind := p.inSinglesPhase(now) && p.timeSaved < -toleratedLagRows*p.timePerBatchedRow()/2
	switch {
	case headroom < 0:
		p.extraSingles = max(0, p.extraSingles+headroom/2)
	case !p.gathers && !fallingBehind && p.atSinglesLimit(2*inFlight):
		p.extraSingles += headroom * headroom
	}
}

// timeBatch records how long a batch of n rows took, and begins the singles phase once enough rows were batched.
func (p *pace) timeBatch(n int, took time.Duration, now time.Time) {
	if p.gathers && !p.singlesUntil.IsZero() { // the first batch after a singles phase begins a new average
		p.batchTime = 0
		p.batchRows = 0
		p.singlesUntil = time.Time{}
	}
	p.batchTime += took
	p.batchRows += n
	p.lastBatchAckAt = now

	enoughForTrial := min(p.trialRows(), p.maxInFlight*2/3) // a small window ends its trial sooner
	if p.gathers && p.batchRows >= max(enoughForTrial, p.backoffRows) {
		p.timeSaved = max(0, p.timeSaved)
		p.singlesUntil = now.Add(singlesPhase)
	}
}

// timePerBatchedRow returns the average time of a batched row. A batch must have been timed, as is always the case in the singles phase.
func (p *pace) timePerBatchedRow() time.Duration { return p.batchTime / time.Duration(p.batchRows) }

// timeSingle records how long a single message took, and begins a back-off if single messages have fallen too far behind batches.
// At 10 µs for a batched row and with 50 rows in flight, (750 + 50) × 10 µs = 8 ms are tolerated. A server that syncs for 1 ms
// exceeds that with the ninth message.
func (p *pace) timeSingle(took time.Duration, inFlight int, now time.Time) {
	perRow := p.timePerBatchedRow()
	p.timeSaved = min(p.timeSaved+perRow-took, maxSavedRows*perRow)

	tolerated := time.Duration(toleratedLagRows+inFlight) * perRow // the others in flight may be answered in the same moment
	if p.timeSaved < -tolerated {
		p.singlesUntil = now
		p.extraSingles = 0
		p.backoffRows = min(max(backoffRowsFactor*p.backoffRows, firstBackoffRows), maxBackoffRows)
	} else if p.timeSaved > toleratedLagRows*perRow {
		p.backoffRows = 0
	}
}
