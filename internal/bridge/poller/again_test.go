package poller

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestAnOutboxThatIsSetBackIsPublishedOnlyIfNothingForbidsIt(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	outbox, name := p.tables[0], p.tables[0].Table.Name
	s.insert("a", 1)
	retry := func(when string, b setback, staysSetBack bool, pending ...string) {
		t.Helper()
		p.setbacks.byTable[name] = b
		p.chores.retriedAt, p.chores.triedLockedAt = time.Time{}, time.Time{}
		_, err := p.chores.retrySetbacks(t.Context())
		s.must(err)
		if left := s.pending(); p.setbacks.has(outbox) != staysSetBack || !slices.Equal(left, pending) {
			t.Fatalf("%s: the outbox is set back: %t; the pending rows are %v", when, !staysSetBack, left)
		}
	}

	retry("its error is final", setback{final: true}, true, "1")

	s.exec("BEGIN; LOCK TABLE outbox")
	retry("a lock is first seen", setback{}, true, "1")
	if b, _ := p.setbacks.of(outbox); !b.lockSeen || b.pause != 0 {
		t.Fatalf("the lock is not noted, or was waited for: %+v", b)
	}
	retry("it is still locked", setback{locked: true, lockSeen: true}, true, "1")
	s.exec("ROLLBACK")

	outbox.clash.Store(&clash{})
	retry("marks would hit other rows", setback{}, false, "1")
	outbox.clash.Store(nil)

	p.res.Config.Park.MaxRows = 0
	retry("too many rows are parked", setback{}, false, "1")
	p.res.Config.Park.MaxRows = 1

	retry("nothing forbids it", setback{}, false)
}

// The source has a second outbox, whose table is missing.
func TestWhichErrorsOfOpeningStopOnlyTheirOutbox(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	second := s.resources(bySequence + "}, {table: public.missing, stream: OUTBOX, " + bySequence).Source.Outboxes[1]
	absent := &table{Outbox: second, progress: &progress{}}
	p.addTable(absent)

	found, err := readSurvey(t.Context(), p.db.Conn, outboxesOf(p.tables))
	s.must(err)
	if err := p.chores.openTables(t.Context(), found); err == nil {
		t.Error("a start accepts a missing table that may not fail")
	}
	found.mayFail = map[string]bool{"public.missing": true}
	s.must(p.chores.openTables(t.Context(), found))
	if p.setbacks.has(p.tables[0]) || !p.setbacks.has(absent) {
		t.Errorf("the setbacks are %+v", p.setbacks.byTable)
	}

	cause := errors.New("cause")
	for name, c := range map[string]struct {
		err                   error
		forCommand, contained bool
	}{
		"the table was just dropped": {err: pgx.ErrNoRows, contained: true},
		"a wrong set-up":             {err: &exitcode.Error{Code: exitcode.Usage, Err: cause}, contained: true},
		"it no longer fits":          {err: &exitcode.Error{Code: exitcode.Drift, Err: cause}, contained: true},
		"another exit code":          {err: &exitcode.Error{Code: 1, Err: cause}},
		"a command reports it":       {err: pgx.ErrNoRows, forCommand: true},
		"the table has changed":      {err: errorpolicy.ErrOutboxChanged, contained: true},
		"PostgreSQL holds it up too": {err: fmt.Errorf("%w: %w", errorpolicy.ErrOutboxChanged, errorpolicy.ErrHeldUp)},
	} {
		clear(p.setbacks.byTable)
		p.res.ForCommand = c.forCommand
		err := p.chores.containUnopened(t.Context(), absent, c.err)
		if (err == nil) != c.contained || p.setbacks.has(absent) != c.contained {
			t.Errorf("%s: the session gets %v; the outbox is set back: %t", name, err, p.setbacks.has(absent))
		}
	}
}
