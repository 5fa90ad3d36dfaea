package recoveries_test

import (
	"fmt"
	"reflect"
	"slices"
	"syscall"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// settleTimeout is how long the bridge may take for the last rows. A poller may first have to wait for the lease of a killed one.
const settleTimeout = 40 * time.Second

// recordLag is how far the record of what was published may lag behind.
const recordLag = 10 * time.Second

// check ends the writing, and compares the record with the announcements.
func (s *system) check(r *recovery) {
	s.app.stop()
	s.write(s.main, 1, ordinary)
	s.editTable()
	s.settle(r)
	exits := s.bridges.exits()
	s.wantNothingToDo()
	if s.bridges.exits() > exits {
		s.Error("a bridge ends after the recovery")
	}
	s.stopBridges(syscall.SIGTERM)
	s.wantNothingToDo()
	s.wantNoGap()
	s.observeAll()
	s.report(s.faults(r))
}

// wantRepeatsCounted checks the repeats so far, so that no later plan can excuse them.
func (s *system) wantRepeatsCounted(r *recovery) {
	s.observe()
	s.report(s.repetitions(r))
}

func (s *system) report(faults []string) {
	for _, fault := range faults {
		s.tell("FAULT: %s", fault)
		s.Error(fault)
	}
}

// faults returns everything in the record that the announcements do not excuse.
func (s *system) faults(r *recovery) []string {
	return slices.Concat(s.absences(r), s.doubles(r), s.repetitions(r), s.unskipped(), s.silentEvents(r), s.overtakings())
}

// settle waits until nothing is absent. If that does not happen, the comparison shows what is.
func (s *system) settle(r *recovery) {
	testkit.Drained(settleTimeout, func() int {
		s.observe()
		return len(s.absences(r))
	})
}

func (s *system) wantNothingToDo() {
	if code, _ := s.runRecover(); code != 0 {
		s.Errorf("after the recovery, recover ends with %d; the bridge runs: %v", code, s.bridges.isUp())
	}
}

// announces reports whether a kind of loss was announced for a table, or for all.
func (r *recovery) announces(kind, table string) bool {
	return slices.ContainsFunc(r.lost, func(a announcement) bool { return a.Kind == kind && (a.Table == "" || a.Table == table) })
}

// consumers are the two extremes of what a consumer has read.
var consumers = map[string]func(*message) bool{
	"has read every message":            func(*message) bool { return true },
	"has missed the destroyed messages": func(m *message) bool { return !m.destroyed },
}

// absences returns what consumers lack, although no announcement excuses it.
func (s *system) absences(r *recovery) (faults []string) {
	isParked, unexamined := s.parkedNow(), map[string]int{}
	for _, row := range s.rows[s.recovered:] {
		if len(row.messages) == 0 && !s.hasReusedID(row, r) {
			faults = append(faults, fmt.Sprintf("%s is not stored, and was written after the recovery", row))
		}
	}
	for _, row := range s.rows[:s.recovered] {
		if row.undone || row.nature == skipped || isParked(row) || slices.ContainsFunc(row.messages, func(m *message) bool { return !m.destroyed }) {
			continue
		}
		table, what := row.outbox.name, "was never stored"
		if len(row.messages) > 0 {
			what = "has lost its message"
		}
		switch {
		case s.hasReusedID(row, r):
		case !row.kept && len(row.messages) > 0 && !r.witnessed: // no trace of it is left
		case row.deleted && len(row.messages) == 0 && s.mode.Polls(): // the application has deleted it before it was polled, which is no incident
		case !row.kept:
			if !r.announces("deleted", table) && !r.announces("not_kept", table) && !(row.parked && r.announces("parked", table)) {
				faults = append(faults, fmt.Sprintf("%s %s and is not in its table, which was not announced", row, what))
			}
		case len(row.messages) > 0 || row.nature == backdated && s.lacksFloor(r) || s.hasNoRecord(row, r):
			if unexamined[table]++; unexamined[table] > r.unexamined[table] {
				faults = append(faults, fmt.Sprintf("%s %s, and is beyond the %d rows announced as not examined", row, what, r.unexamined[table]))
			}
		default:
			faults = append(faults, fmt.Sprintf("%s is in its table, and %s", row, what))
		}
	}
	for who, reads := range consumers {
		if difference := s.tableDiffers(reads); difference != "" {
			faults = append(faults, fmt.Sprintf("a consumer that %s %s", who, difference))
		}
	}
	return faults
}

// hasReusedID reports whether a row has the message id of an event that a restore has taken back, and whether that was announced.
func (s *system) hasReusedID(of *row, r *recovery) bool {
	return of.outbox.undated && r.announces("foreign_events", of.outbox.name) && slices.ContainsFunc(s.rows, func(old *row) bool {
		return old.undone && old.outbox == of.outbox && old.id == of.id && len(old.messages) > 0
	})
}

// lacksFloor reports whether no transaction id can show which rows were published. Polling needs none.
func (s *system) lacksFloor(r *recovery) bool {
	return !s.mode.Polls() && (!r.hadCheckpoint || s.history.has(postgresRestored))
}

// hasNoRecord reports whether nothing can show that a row is unpublished: a work queue or an expired stream cannot, and the checkpoint or the row's entry among
// the parked ones is gone.
func (s *system) hasNoRecord(of *row, r *recovery) bool {
	return (s.workQueue || s.history.has(streamExpired)) && !s.mode.Polls() && (!r.hadCheckpoint || of.parked && s.history.has(parkedDeleted))
}

// tableDiffers compares the published table with the copy of a consumer that reads some messages. It returns "" if they are equal.
func (s *system) tableDiffers(reads func(*message) bool) string {
	if !s.table {
		return ""
	}
	var changes []*mirror.Message
	for _, m := range s.messages {
		if m.change != nil && reads(m) {
			changes = append(changes, m.change)
		}
	}
	if got, want := mirror.Apply(changes, nil), mirror.Select(s, s.URL, "SELECT id AS key, version FROM piers"); !reflect.DeepEqual(got, want) {
		return fmt.Sprintf("has %v, but the table has %v", got, want)
	}
	return ""
}

// hasWitness reports whether anything shows that the stream once had more messages. If NATS is wiped, or restored with its buckets,
// only a slot or the marks of polling can. Polling keeps its records in the bucket of parked rows.
func (s *system) hasWitness() bool {
	switch {
	case s.mode == env.Delete && s.history.has(parkedDeleted):
		return false
	case !s.bucketsRestored && !s.history.has(natsWiped):
		return true
	case s.bucketsRestored && s.history.has(postgresRestored) || s.mode == env.Delete:
		return false
	}
	return s.mode == env.Mark || testkit.Value[bool](s, s.URL, "SELECT count(*) > 0 FROM pg_replication_slots WHERE slot_type = 'logical'")
}

// doubles returns the ids that the stream holds twice.
func (s *system) doubles(r *recovery) (faults []string) {
	held := map[string]*message{}
	for _, m := range s.messages {
		// Without its notes, polling does not look for a pending row in the stream.
		unnoted := s.mode.Polls() && s.history.has(parkedDeleted) && s.history.has(postgresRestored) && m.row != nil
		if !m.held || unnoted && r.uncounted[m.row.outbox.name] {
			continue
		}
		// Nor does anything show the restore then, once new rows have reused the ids of all undone ones. Only verify reports those.
		if first := held[m.id]; first != nil && (first.row == m.row || !unnoted && !s.hasReusedID(m.row, r)) {
			faults = append(faults, fmt.Sprintf("the stream holds %s twice, at %d and %d", m.id, first.sequence, m.sequence))
		}
		held[m.id] = m
	}
	return faults
}

// repetitions returns the tables of which more was delivered again than was announced. A repeat needs a number in a plan from before
// --yes. An announcement without a number covers no old message. It covers a repeat that is sent in the ordinary way, or whose first message is from
// the last seconds before the incidents, or later.
func (s *system) repetitions(r *recovery) (faults []string) {
	first, repeated := map[string]*message{}, map[string][]string{}
	for _, m := range s.messages {
		if m.destroyed && !r.witnessed || m.resent || m.unrecorded {
			continue
		}
		table, what := piers, m.id
		if m.row != nil {
			table, what = m.row.outbox.name, fmt.Sprint(m.row.number)
		}
		if first[what] == nil {
			first[what] = m
			continue
		}
		recent := m.late == "" || !s.mode.Polls() && first[what].storedAt.After(s.struckAt.Add(-recordLag))
		excused := r.uncounted[table] && recent && !first[what].old
		if !excused && !slices.Contains(repeated[table], what) {
			repeated[table] = append(repeated[table], what)
		}
	}
	for table, rows := range repeated {
		if len(rows) > r.twice[table] {
			faults = append(faults, fmt.Sprintf("%d rows of %s were delivered again, but %d were announced: %v", len(rows), table, r.twice[table], rows))
		}
	}
	return faults
}

// unskipped returns the skipped rows that were published. Only --all may do that, so no plan excuses it.
func (s *system) unskipped() (faults []string) {
	for _, row := range s.rows {
		if row.nature == skipped && len(row.messages) > 0 {
			faults = append(faults, fmt.Sprintf("%s was published without --all", row))
		}
	}
	return faults
}

// overtakings returns the events that come after a later one of their aggregate, although no repair or replay has marked them as late.
func (s *system) overtakings() (faults []string) {
	for who, reads := range consumers {
		seen, newest := map[*row]bool{}, map[[2]string]*row{}
		for _, m := range s.messages {
			if m.row == nil || !reads(m) || seen[m.row] {
				continue
			}
			seen[m.row] = true
			aggregate := [2]string{m.row.outbox.name, m.row.aggregate}
			if later := newest[aggregate]; later == nil || later.number < m.row.number {
				newest[aggregate] = m.row
			} else if m.late != event.LateRepair && m.late != event.LateReplay {
				faults = append(faults, fmt.Sprintf("a consumer that %s gets %s at %d, after %s", who, m.row, m.sequence, later))
			}
		}
	}
	return faults
}

// silentEvents returns a fault if the stream holds events that the database has lost, and nobody was told. Only the checkpoint of a
// slot can show that the database is older.
func (s *system) silentEvents(r *recovery) []string {
	for _, row := range s.rows {
		if row.undone && !s.mode.Polls() && r.hadCheckpoint && !r.announces("foreign_events", row.outbox.name) &&
			slices.ContainsFunc(row.messages, func(m *message) bool { return m.held }) {
			return []string{fmt.Sprintf("the stream holds %s, which the database has lost, and that was not announced", row)}
		}
	}
	return nil
}
