package pipeline

import "github.com/tidegate-cdc/tidegate/internal/tables/changes"

// TableState returns the state of a published table. live reports whether this session publishes its changes: then it has a Shape. A table
// can cease to be live, but becomes so only with a new session. Only the loop's goroutine may call it, or prepare after loadCheckpoint.
func (s *Session) TableState(name string) (state changes.State, live bool) {
	state, known := s.ledger.Tables[name]
	return state, known && state.Problem == ""
}

// SetTableState changes the state of a table, and starts a checkpoint at once. Only the loop's goroutine may call it.
func (s *Session) SetTableState(name string, state changes.State) {
	s.ledger.Tables[name] = state
	s.ledgerEdits++
}

// TableEdits returns a number that grows with each SetTableState.
func (s *Session) TableEdits() uint64 { return s.ledgerEdits }

// TablesSaved reports whether the checkpoint in NATS has every SetTableState so far.
func (s *Session) TablesSaved() bool { return s.savedEdits == s.ledgerEdits }
