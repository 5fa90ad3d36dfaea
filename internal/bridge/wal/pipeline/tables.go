package pipeline

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// ErrTablesChanged ends a session so that the next one adds a table, reads it with other columns, or leaves the tables' publication.
var ErrTablesChanged = errors.New("published tables changed")

// TablePlan is what a start has decided about tables. It is zero if there are none.
type TablePlan struct {
	// Saved is the checkpoint's Tables, on which the plan was decided.
	Saved   []byte
	Ledger  changes.Ledger
	Reading changes.Reading
	// Confirmed is the slot's position.
	Confirmed decoder.LSN
	// Dropped means that the slot cannot decode with the ledger's publication.
	Dropped bool
	// Skip means that it cannot decode without it either, so the session leaves out the commits before the reading. That happens only in
	// a source without outboxes.
	Skip bool
}

// ledger returns the session's ledger. end lies beyond all that was ever streamed.
func (p *TablePlan) ledger(end decoder.LSN) changes.Ledger {
	l := p.Ledger
	if p.Dropped {
		l.Ranges = nil
		l.Renumbered = end
	}
	return l.Next(p.Reading, p.Confirmed, end)
}

// checkDatabaseHasLedger rebases a ledger that was written in a history that the server lacks, and then ends the session. Otherwise
// everything up to the ledger's LSNs would be skipped. No stored event need show that history, because copied rows have no position.
func (s *Session) checkDatabaseHasLedger(ctx context.Context, srv *history.Server) error {
	l := s.o.Tables.Ledger
	if srv.Lacks(l.Planned) == "" {
		return nil
	}
	const why = "PostgreSQL has gone back to an earlier state"
	s.Log.Warn("taking a new snapshot of each table", "reason", why)
	l.Rebase(why, srv.Timeline, srv.Confirmed, srv.WALEnd)
	s.saved.Tables = l.Encode()
	s.saved.Confirmable = srv.Confirmed
	if err := s.saveCheckpoint(ctx, &s.saved); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return ErrTablesChanged
}

// SaveTableRead records that a table was read when the WAL ended at end, which may be ahead of the slot, and waits until the checkpoint
// has that. The loop's goroutine must not call it. If the server later lacks that WAL, checkDatabaseHasLedger notices it.
func (s *Session) SaveTableRead(ctx context.Context, end decoder.LSN) error {
	saved := make(chan struct{})
	s.Post(ctx, func(time.Time) error {
		s.ledger.Planned = event.Position{Timeline: s.replication.System().Timeline, Commit: end - 1}
		s.ledgerEdits++
		s.AfterSave(func() { close(saved) })
		return nil
	})
	select {
	case <-saved:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// openTables saves the ranges of the tables, and then lets the receiver use them.
func (s *Session) openTables(ctx context.Context) error {
	if data := s.ledger.Encode(); !bytes.Equal(data, s.saved.Tables) {
		s.saved.Tables = data
		if err := s.saveCheckpoint(ctx, &s.saved); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}

	inputs := map[uint32]*tableInput{}
	for _, r := range s.ledger.Ranges {
		t := cmp.Or(inputs[r.OID], &tableInput{})
		t.ranges = append(t.ranges, r)
		inputs[r.OID] = t
	}
	for _, o := range s.source().Tables {
		if o.Refused != nil || inputs[o.Shape.OID] == nil {
			continue
		}
		state := s.ledger.Tables[o.Changes.Table]
		t := inputs[o.Shape.OID]
		t.outbox = o
		t.listed = state.Signature.Shape != ""
		t.described = map[uint32]bool{}
		t.partial = map[uint32]bool{}
		enums := s.o.Tables.Reading.Tables[o.Changes.Table].Enums
		t.labels = changes.NewLabelFinder(o.Shape.Columns, enums)
		t.filterLabels = changes.NewLabelFinder(o.Shape.Filtered(), enums)
		if state.Wanted != "" {
			t.covered = s.o.Tables.Reading.Began
		}
	}
	s.receiver.tables = inputs

	s.tableProblems = map[string]string{}
	for name, was := range s.o.Tables.Ledger.Tables {
		if is, kept := s.ledger.Tables[name]; !kept {
			s.Log.Info("table is no longer configured", "table", name, "hint", "drop it from the tables' publication")
		} else if is.Wanted != was.Wanted && was.Problem == "" {
			s.Log.Warn("changes of a table may be missing; a snapshot follows", "table", name, "reason", is.Wanted)
		}
	}
	return s.readRenumbered(ctx)
}

// takeNotes records what the receiver has seen of the tables, and suspends those of which a change could not be read in full. A checkpoint
// that covers the change must record that. Only the loop may call it. Notes about a table that is suspended already are dropped.
func (s *Session) takeNotes() {
	for _, t := range s.receiver.tables {
		notes := t.takeNotes()
		misread := t.misread.Swap(false)
		if notes == nil && !misread {
			continue
		}
		state, live := s.TableState(t.outbox.Changes.Table)
		changed := misread
		for _, n := range notes {
			if state.Take(n) {
				changed = true
			}
		}
		if misread {
			state.Problem = "changes have arrived with another name, or other columns, partitions or replica identity"
			if len(t.outbox.Shape.Only) > 0 {
				state.Problem += ", or with a value for tables[].only that exceeds publish.max_row"
			}
		}
		if live && changed {
			s.updateTable(t.outbox.Changes.Table, state)
		} else if live {
			s.ledger.Tables[t.outbox.Changes.Table] = state
		}
	}
}

// updateTable is SetTableState, and logs the reason for a copy.
func (s *Session) updateTable(name string, state changes.State) {
	if state.Wanted != s.ledger.Tables[name].Wanted {
		s.Log.Warn("changes of a table may be missing; a snapshot follows", "table", name, "reason", state.Wanted)
	}
	s.SetTableState(name, state)
}

// watchTables compares the tables with the ledger until ctx ends. If they need a new session, it ends this one, but only when the slot has
// passed the change: older WAL is best read with the older columns. Confirming never waits for it, because the ledger keeps the signatures.
func (s *Session) watchTables(ctx context.Context) error {
	watcher := s.o.Postgres.Tables
	defer watcher.Disconnect(ctx)
	// restartAt is the LSN that the slot must confirm before a new session begins. It is 0 unless one is due.
	var restartAt decoder.LSN
	// known is a copy of the ledger as the loop last had it.
	var known *changes.Ledger
	// edits is how often the ledger had been changed by then.
	var edits uint64
	reading := s.o.Tables.Reading
	nextReadAt := time.Now().Add(time.Second)
	// earlier is the LSN at which the previous reading began.
	earlier := reading.Began

	for {
		var (
			err error
			// before is the ledger with which a new reading was made. It is nil if this turn has made none.
			before *changes.Ledger
		)
		if began := time.Now(); began.After(nextReadAt) && known != nil {
			var now changes.Reading
			if now, err = watcher.Again(ctx, known); err == nil {
				earlier = reading.Began
				reading = now
				before = known
			}
			// The pause is five times as long as the reading took, between 1 and 10 seconds.
			nextReadAt = time.Now().Add(min(max(time.Second, 5*time.Since(began)), 10*time.Second))
			s.showTableCheck(ctx, err)
		}

		// Only the loop may use the ledger. It answers whether a new session is due. The variables above need no lock, because this
		// goroutine waits for that answer.
		due := make(chan bool, 1)
		s.Post(ctx, func(time.Time) error {
			s.takeNotes()
			nothingIsNew := before == nil && known != nil && edits == s.ledgerEdits
			if nothingIsNew && restartAt == 0 {
				due <- false
				return nil
			}
			s.endRenamed(reading, earlier)
			restart := s.compareTables(reading)
			if before != nil {
				s.followTables(reading, before)
			}
			known = &changes.Ledger{Publication: s.ledger.Publication, Tables: maps.Clone(s.ledger.Tables)}
			edits = s.ledgerEdits
			s.showTables()
			if s.saved.Confirmable < restartAt && restartAt <= s.tracker.confirmable {
				s.ledgerEdits++ // an idle source would save its next checkpoint much later
			}
			due <- restart
			return nil
		})

		select {
		case <-ctx.Done():
			return nil
		case restart := <-due:
			switch {
			case !restart:
				restartAt = 0
			case restartAt == 0:
				restartAt, err = watcher.Position(ctx)
				s.showTableCheck(ctx, err)
			case s.replication.Progress().Confirmed >= restartAt:
				return ErrTablesChanged
			}
		}
		if err := s.runAttachChecks(ctx, known, time.Second/4); err != nil {
			return err
		}
	}
}

// compareTables suspends the tables that have drifted, and reports whether a new session would change anything once the slot has caught up.
// It runs in the loop. It never clears a table's Problem: only a new session does. A signature that has changed without drift is saved.
func (s *Session) compareTables(reading changes.Reading) (restart bool) {
	next := s.ledger.Next(reading, math.MaxUint64, math.MaxUint64)
	for name, planned := range next.Tables {
		state := s.ledger.Tables[name]
		problem := cmp.Or(planned.Problem, state.Problem, state.Signature.Drift(planned.Signature))
		if planned.Attached != state.Attached {
			state.Parts = planned.Parts
			state.Attached = planned.Attached
			problem = cmp.Or(problem, changes.AttachedPart)
			s.SetTableState(name, state)
		}
		newSessionCures := problem != "" && planned.Problem == ""
		if newSessionCures {
			restart = true
		}
		if planned.Problem != "" && planned.Problem != state.Problem {
			s.suspendInput(name, reading.Ended)
		}
		if problem != state.Problem {
			state.Problem = problem
			s.SetTableState(name, state)
		} else if problem == "" && state.Signature != planned.Signature {
			state.Signature = planned.Signature
			s.SetTableState(name, state)
		}
	}
	return restart || next.Publication != s.ledger.Publication || s.ledger.Renumbered != 0
}

// suspendInput makes the receiver leave out the changes of a table from an LSN on, for the rest of the session.
func (s *Session) suspendInput(name string, from decoder.LSN) {
	for _, t := range s.receiver.tables {
		if t.outbox != nil && t.outbox.Changes.Table == name {
			t.endAt(from)
		}
	}
}

// endRenamed ends the changes of each partitioned table that has lost its name since an LSN. The stream goes on naming it as before, because
// it describes the table only together with a partition. The reading suspends such a table, or finds another one under its name.
func (s *Session) endRenamed(reading changes.Reading, since decoder.LSN) {
	for oid, t := range s.receiver.tables {
		if t.outbox != nil && len(t.outbox.Shape.Parts) > 1 && reading.Tables[t.outbox.Changes.Table].OID != oid {
			t.endAt(since)
		}
	}
}

// followTables compares partitions and enum labels with a reading, and updates the ledger. before is the ledger with which the reading was
// made. A table is left out if it is suspended, or if the replication stream has shown more about it since, because the reading may be
// older than that.
func (s *Session) followTables(reading changes.Reading, before *changes.Ledger) {
	for name, was := range s.ledger.Tables {
		if was.Problem != "" || !was.SameNotes(before.Tables[name]) {
			continue
		}
		state := was
		state.Follow(reading.Tables[name])
		if state.SameNotes(was) {
			s.ledger.Tables[name] = state // Checked can wait for the next checkpoint
		} else {
			s.updateTable(name, state)
		}
	}
}

// showTables reports the tables that are suspended.
func (s *Session) showTables() {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(s.ledger.Tables)) {
		problem := s.ledger.Tables[name].Problem
		if problem == "" {
			continue
		}
		all = append(all, name+": "+problem)
		if s.tableProblems[name] != problem {
			s.tableProblems[name] = problem
			s.Log.Warn("changes of a table may be missing; a snapshot follows once it can be published", "table", name, "reason", problem)
		}
	}
	s.Resources.Metrics.Tables.Set(s.ledger.Statuses())
	s.health().Degrade(health.ProblemTables, strings.Join(all, "; "))
}

// showTableCheck reports whether the tables could be checked.
func (s *Session) showTableCheck(ctx context.Context, err error) {
	s.Post(ctx, func(time.Time) error {
		why := ""
		if err != nil {
			why = "published tables cannot be checked for drift: " + err.Error()
		}
		s.health().Degrade(health.ProblemTableCheck, why)
		return nil
	})
}
