package missing

// Two things decide how a row without a message is counted: the facts about it, and whether the command has chosen it.

// facts is what the records and the stream show about a row without a message.
type facts struct {
	// origin is what the boundary says, by the rules of package rowstate: sent, unsent or unproven.
	origin uint64
	// parked means that the row is parked or discarded.
	parked bool
	// superseded means that a later row of its aggregate is stored, in a stream that keeps only the newest.
	superseded bool
	// mayHaveExpired means that the row is at the edge of the stream. The query gives each candidate the state early, its record
	// has the doubt nearEdge, and isAtEdge decides.
	mayHaveExpired bool
}

func (f facts) needsMessage() bool { return !f.parked && !f.superseded }

// isUnsent and isUnproven report whether the row has to stay in the boundary. That holds whichever rows a command has chosen.
func (f facts) isUnsent() bool   { return f.needsMessage() && f.origin == unsent }
func (f facts) isUnproven() bool { return f.needsMessage() && f.origin == unproven }

// choice is where a row lies with respect to the command's window.
type choice int

const (
	// inWindow is a selected row.
	inWindow choice = iota
	// onlyInGap is not selected, although it may never have been published.
	onlyInGap
	// beforeStream is not selected, because it is older than the stream's first message.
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

// verdict says under which of the Counts a row without a message appears.
type verdict int

const (
	notCounted verdict = iota
	asMissing
	asParked
	asSuperseded
	asLeftOut
	asNotExamined
	// asExpired is a selected row that turns out to be Older, and NotExamined.
	asExpired
)

// judge calls a row missing only if it is selected, and no fact explains why it has no message. A repair publishes exactly these rows.
func judge(known facts, chosen choice) verdict {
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
