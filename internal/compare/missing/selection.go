package missing

import (
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// selection says how a comparison treats the rows of one table. The strings are SQL conditions on the row t, and NULL counts as false.
// Nothing changes a selection once selectRows has returned it. query.go writes the statements from it.
type selection struct {
	// expected is for the rows that are missing if they have no message, provided that they are in the window and ours to publish.
	expected string
	// doubtful is for the rows that may never have been published. If such a row is not expected and has no message, it is LeftOut.
	doubtful string
	// expired is for the rows that are older than a stream which has removed messages.
	expired string
	// fetched is for the rows that are read at all.
	fetched string

	// unsent is for the rows that the slot has not sent, and unproven for those about which the boundary knows nothing.
	unsent, unproven string

	// edge describes the expected rows whose messages may have expired all the same. It may be nil.
	edge *edge
	// ageless means that nothing shows whether a row is older than the stream's first message.
	ageless bool
	// mayHaveSkipped means that only the record of the first start can tell the rows that it has skipped from the expected ones.
	mayHaveSkipped bool
}

// selectRows decides how the rows of a table are treated. It reads nothing, and changes nothing. Each kind of selection has its case here.
func selectRows(f *facts) selection {
	var s selection
	switch atRisk := f.rowsAtRisk(); {
	case f.request.onlyGap:
		s = f.selectAfterCut(atRisk)
	case f.request.window.Bounded():
		s = f.selectWindow(atRisk)
	case f.request.window.Recovery:
		s = f.selectForRecovery(atRisk)
	default:
		s = f.selectForVerify(atRisk)
	}

	s.unsent = f.boundaryRows(rowstate.NotSent)
	s.unproven = f.boundaryRows(rowstate.Unknown)
	return s
}

// selectWindow is for a window with a start of its own, such as --since or --all. Its rows are expected, however old the stream is.
func (f *facts) selectWindow(atRisk rowsAtRisk) selection {
	return selection{expected: "true", doubtful: atRisk.possible, expired: "false", fetched: f.recentRows()}
}

// selectForVerify is for verify, its repair, and replay. It expects each row that the stream should still have.
func (f *facts) selectForVerify(atRisk rowsAtRisk) selection {
	begins := f.beginning(atRisk)
	expected := outboxsql.Or(f.neverRemovedRows(), begins.since)

	// A replay shows no plan, so it must not undo an accepted loss. Usually the table's first message keeps it from that.
	if f.Replay && begins.start == nil {
		expected = all(expected, not(f.acceptedRows(atRisk)))
	}

	if !f.request.notBefore.IsZero() && f.isDated() {
		young := f.sql.Times().Ready(">=", f.request.notBefore)
		if atRisk.byTransaction && begins.start != nil { // the stream would have such a row if it had been published, however it is dated
			young = outboxsql.Or(young, atRisk.possible)
		}
		expected = all(expected, young)
	}
	return f.selectFrom(begins, expected, atRisk)
}

// selectForRecovery expects the rows from the table's first message on. An older row is doubtful if the stream has never removed a message:
// either it was never published, or its message was in an earlier stream of that name.
func (f *facts) selectForRecovery(atRisk rowsAtRisk) selection {
	begins := f.beginning(atRisk)
	older := all(f.neverRemovedRows(), f.ownRows())
	s := f.selectFrom(begins, begins.since, atRisk.with(older))
	if gap := f.request.gap; gap != nil && gap.Why == LastMarksWithoutMessages && !f.request.window.Doubtful {
		s.expected = all(s.expected, not(atRisk.possible)) // someone else may have marked them, so the operator can dismiss them
	}
	return s
}

// selectFrom returns the selection for a window that begins where the stream does. The rows that an incident has certainly cost are expected
// too, whatever their age. With Window.Doubtful, so are those that it may have cost.
func (f *facts) selectFrom(begins beginning, expected string, atRisk rowsAtRisk) selection {
	if f.stream.coveredBelow > 0 {
		expected = all(expected, written("<", f.stream.coveredBelow))
	}
	mayHaveSkipped := f.request.fromFirstMessage && begins.start == nil // no message separates the skipped rows from the later ones
	if mayHaveSkipped {
		expected = all(expected, not(f.skippedRows(atRisk)))
	}

	ofAnyAge := atRisk.certain
	if f.request.window.Doubtful {
		ofAnyAge = atRisk.possible
	}
	s := selection{expected: outboxsql.Or(expected, ofAnyAge), doubtful: atRisk.possible, expired: "false", fetched: f.recentRows()}
	s.mayHaveSkipped = mayHaveSkipped

	if f.stream.isTrimmed() {
		s.expired = not(begins.since)
	}
	if begins.start != nil && f.request.recentFrom == 0 { // the evidence for an edge is in old rows
		s.edge = f.edgeAt(begins.start, s.doubtful)
	}

	counterShowsAge := begins.start != nil && begins.start.isCounted()
	s.ageless = !f.isDated() && !counterShowsAge && !f.RemovesConsumed()
	return s
}

// selectAfterCut is for CompareGap. It expects the rows that are provably newer than the Cut. The other rows that may have to be published
// are doubtful, and no further row is read.
func (f *facts) selectAfterCut(atRisk rowsAtRisk) selection {
	above := outboxsql.Range{Column: f.Cut.Column, After: f.Cut.After}.Condition(f.sql)
	provablyNew := outboxsql.And(above, written(">=", f.Cut.XID), f.sql.Times().Created(">=", f.Cut.At))

	doubtful := outboxsql.Or(atRisk.possible, f.boundaryRows(rowstate.NotSent), above)
	if f.request.window.Bounded() {
		doubtful = outboxsql.Or(doubtful, f.filter.rows)
	}
	return selection{expected: provablyNew, doubtful: doubtful, expired: "false", fetched: doubtful}
}

// rowsAtRisk returns the rows of the gap, and those that the slot has not sent. A window with an end is not meant to close a gap, and a
// replay leaves the unsent rows to a recovery.
func (f *facts) rowsAtRisk() rowsAtRisk {
	w := f.request.window
	rows := rowsAtRisk{possible: "false", certain: "false"}
	if f.request.gap != nil && w.IsOpenEnded() {
		rows = f.request.gap.rowsOf(f.sql, f.Stream.Name, f.snapshot.nextXID, f.ahead)
	}
	if w.Recovery || (!f.Replay && w.IsUnrestricted()) {
		rows = rows.with(f.boundaryRows(rowstate.NotSent))
	}
	return rows
}

// boundaryRows returns the condition for the rows that the stored boundary puts into a class. Polling has no boundary.
func (f *facts) boundaryRows(class rowstate.Class) string {
	if f.sql.Marks {
		return "false"
	}
	return rowstate.Of(f.sql, rowstate.Records{Boundary: f.Boundary}).Only(class).Any()
}

// ownRows returns the condition for the rows that are known not to be another relay's.
func (f *facts) ownRows() string {
	if f.marksMayBeForeign {
		return f.sql.Unpublished()
	}
	return "true"
}

// recentRows returns the condition for the rows that Comparison.Recent reads. Without it, that is every row.
func (f *facts) recentRows() string {
	if f.request.recentFrom == 0 {
		return "true"
	}
	return written(">=", f.request.recentFrom)
}
