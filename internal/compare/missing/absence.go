package missing

// Two things decide how a row without a message is counted: what is known about it, and whether the command has chosen it.

// absence is what the records and the stream show about a row without a message.
type absence struct {
	origin origin
	// parked means that the row is parked or discarded.
	parked bool
	// superseded means that a later row of its aggregate is stored, in a stream that keeps only the newest.
	superseded bool
	// mayHaveExpired means that the row is at the edge of the stream. See edge.go.
	mayHaveExpired bool
}

func (a absence) needsMessage() bool { return !a.parked && !a.superseded }

// isUnsent and isUnproven report whether the row has to stay in the boundary. That holds whichever rows a command has chosen.
func (a absence) isUnsent() bool   { return a.needsMessage() && a.origin == unsent }
func (a absence) isUnproven() bool { return a.needsMessage() && a.origin == unproven }

// choice is where a row lies with respect to the command's window.
type choice int

const (
	// inWindow is an expected row.
	inWindow choice = iota
	// onlyInGap is not expected, although it may never have been published.
	onlyInGap
	// beforeStream is not expected, because it is older than the stream's first message.
	beforeStream
	// notChosen is any other row.
	notChosen
)

func (p *pair) choice() choice {
	switch {
	case p.ordinal > 0:
		return inWindow
	case p.doubt == inGap:
		return onlyInGap
	case p.doubt == tooOld:
		return beforeStream
	}
	return notChosen
}

// category says under which of the Counts a row without a message appears.
type category int

const (
	notCounted category = iota
	asMissing
	asParked
	asSuperseded
	asLeftOut
	asNotExamined
	// asExpired is an expected row that turns out to be Older, and NotExamined.
	asExpired
)

// categoryOf calls a row missing only if it is expected, and no fact explains why it has no message. A repair publishes exactly these rows.
func categoryOf(known absence, chosen choice) category {
	switch {
	case chosen == onlyInGap && known.needsMessage():
		return asLeftOut
	case chosen == beforeStream && known.needsMessage():
		return asNotExamined
	case chosen != inWindow:
		return notCounted
	case known.parked:
		return asParked
	case known.superseded:
		return asSuperseded
	case known.mayHaveExpired:
		return asExpired
	}
	return asMissing
}
