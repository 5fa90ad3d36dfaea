// Package repair holds the rules that every repair shares. A repair compares the outboxes with their streams, publishes the missing
// rows, compares again, and closes the gap. Its Purpose decides which rows it compares (NewComparison), and when it has done enough
// (Outcome).
//
// Package oldrows publishes the rows of a Replay, before any row of the slot. Package verify conducts all other repairs, beside a bridge.
package repair

// Purpose says why the outboxes are compared with their streams.
type Purpose int

const (
	// Verify only reports what it finds.
	Verify Purpose = iota
	// Chosen publishes the missing rows that an operator has selected, as tidegate verify --repair does.
	Chosen
	// Replay publishes the rows of a gap before new events flow. It is a step of a recovery if its window says so.
	Replay
	// FinishReplay publishes the older rows that a Replay has left for later.
	FinishReplay
	// Recover publishes the rows that the plan of a recovery has counted.
	Recover
	// RecoverUncounted is Recover for a plan that has not compared all rows. It counts them first.
	RecoverUncounted
	// CheckRecovery only compares, because a Replay has published all rows of the recovery.
	CheckRecovery
)

// replays reports whether only the rows are expected that a lost slot may not have delivered.
func (p Purpose) replays() bool { return p == Replay || p == FinishReplay }

// NeedsSlot reports whether a slot that is lost, or being replaced, ends the repair. Its rows belong to the next replay.
func (p Purpose) NeedsSlot() bool { return p == FinishReplay || p == RecoverUncounted }
