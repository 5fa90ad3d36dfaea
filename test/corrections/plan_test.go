package corrections_test

import (
	"fmt"
	"math/rand/v2"
)

// fault is why a row cannot be published.
type fault string

const (
	sound       fault = ""
	aboveStream fault = "too large for the stream"
	aboveMaxRow fault = "above publish.max_row" // with a slot, it is parked without its values
	badHeader   fault = "a reserved header"
)

// fate is what the operator does to a parked row before the retry.
type fate string

const (
	corrected fate = "corrected"
	moved     fate = "corrected with another aggregate"
	scrubbed  fate = "scrubbed"
	deleted   fate = "deleted"
	leftAlone fate = "left alone"
)

// kill says when the bridge is killed in a retry.
type kill struct {
	// at is a text in the request to NATS at which it is killed, or beforeRetry. If it is empty, the bridge is not killed.
	at string
	// applied means that NATS has got that request.
	applied bool
	// editsAgain means that the operator gives a corrected row another payload while the bridge is down.
	editsAgain bool
	// outlastsWindow means that the stream has forgotten all ids when the bridge is back.
	outlastsWindow bool
}

const (
	beforeRetry = "before the retry"
	atMessage   = "PUB outbox."
	atEntry     = "tidegate_parked.row."
)

// step is what happens to a row that has a fault.
type step struct {
	fate fate
	// to is the aggregate that a moved row gets.
	to string
	// withOthers means that the retry names all parked rows, and that those which are to be corrected are so already.
	withOthers bool
	kill       kill
	// discards means that the operator discards the row at once if it stays parked. Otherwise it holds up its aggregate.
	discards bool
	// writes is the aggregate to which the application writes during the retry.
	writes string
}

type plan struct {
	rows []*row
	// early is the number of rows that are older than the first start.
	early int
}

const (
	drawnRows  = 18
	aggregates = 4
)

func draw(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 0))
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	aggregate := func(among int) string { return fmt.Sprint("a", random.IntN(among)) }

	var p plan
	if oneIn(3) {
		p.early = drawnRows / 2
	}
	for n := range drawnRows {
		r := &row{number: n + 1, aggregate: aggregate(aggregates)}
		p.rows = append(p.rows, r)
		if n%3 != 1 && !oneIn(6) {
			continue
		}
		r.fault = pick(random, aboveStream, aboveStream, aboveMaxRow, badHeader)
		r.step = step{
			fate: pick(random, corrected, corrected, corrected, moved, moved, scrubbed, deleted, leftAlone),
			to:   aggregate(aggregates + 1), withOthers: oneIn(3), discards: !oneIn(3), writes: aggregate(aggregates),
		}
		if oneIn(2) {
			r.kill = kill{
				at:      pick(random, beforeRetry, atMessage, atMessage, atEntry),
				applied: oneIn(2), editsAgain: oneIn(2), outlastsWindow: oneIn(3),
			}
		}
	}
	return p
}

func pick[T any](random *rand.Rand, among ...T) T { return among[random.IntN(len(among))] }
