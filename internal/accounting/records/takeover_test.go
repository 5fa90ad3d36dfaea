package records_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var takeoverKey = parking.TakeoverKey("app", "public.outbox")

func (s *scene) insertDone() { testkit.Exec(s.t, s.url, "INSERT INTO outbox (sent_at) VALUES (now())") }

// wantTakenOver fails unless a record exists, and says that so many rows are another relay's.
func (s *scene) wantTakenOver(when string, want int) {
	s.t.Helper()
	k, err := s.Takeover(s.t.Context(), s.outbox)
	s.must(err)
	table, err := s.outbox.Fitting(s.t.Context(), s.sql)
	s.must(err)
	if got := testkit.Value[int](s.t, s.url, "SELECT count(*)::int"+table.From()+" WHERE "+k.Condition(table)); got != want || !k.Recorded {
		s.t.Errorf("%s: %d rows are another relay's (recorded: %t), want %d", when, got, k.Recorded, want)
	}
}

func TestTakeoverIsReplacedOnlyDuringAFirstStart(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	for _, c := range []struct {
		when string
		// first holds the answers to whether this is still a first start.
		first []bool
		want  int
	}{
		{"the outbox is added", []bool{false}, 1},
		{"a restart", []bool{false}, 1},
		{"a first start that is repeated", []bool{true, true}, 3},
		{"another instance has begun meanwhile", []bool{true, false}, 3},
	} {
		s.insertDone()
		s.must(s.RecordTakeover(t.Context(), s.outbox, outboxsql.Beginning{}, func() (is bool, _ error) {
			is, c.first = c.first[0], c.first[1:]
			return is, nil
		}))
		s.wantTakenOver(c.when, c.want)
	}
	s.must(s.RecordNoTakeover(t.Context(), s.outbox))
	s.must(s.RenewTakeover(t.Context(), s.outbox))
	s.wantTakenOver("the record is intact", 3)
}

func TestDamagedTakeoverIsRenewedWithAllRowsThatAreDone(t *testing.T) {
	s := newSceneWithTables(t, withPolling)
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.NATSLost, Losses: losses{"OTHER": {Whole: true}}}))
	s.insertDone()
	s.put(takeoverKey, "garbage")
	s.must(s.RecordNoTakeover(t.Context(), s.outbox))
	s.must(s.RenewTakeover(t.Context(), s.outbox))
	s.insertDone()
	s.wantTakenOver("after the renewal", 1)

	s.put(takeoverKey, "garbage")
	s.must(s.RecordGap(t.Context(), &missing.Gap{Why: missing.NATSLost, Losses: losses{"OUTBOX": {Whole: true}}}))
	s.must(s.RenewTakeover(t.Context(), s.outbox))
	s.wantTakenOver("the stream has lost messages", 0)

	s.put(takeoverKey, "garbage")
	s.must(s.CloseGap(t.Context(), s.gap()))
	testkit.Exec(t, s.url, "ALTER TABLE outbox SET (autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 20000)")
	s.must(s.RenewTakeover(t.Context(), s.outbox))
	s.wantTakenOver("tidegate migrate has made the table", 0)
}

func TestRowsThatWereDoneDuringAnyAbsenceAreAnotherRelays(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	s.must(s.RecordNoTakeover(t.Context(), s.outbox))
	const insert = "INSERT INTO outbox (created_at, sent_at) VALUES ($1, $1)"
	testkit.Exec(t, s.url, insert, hour(1))
	for i, left := range []int{100, 200} {
		testkit.Exec(t, s.url, insert, hour(left+50))
		s.must(s.RecordReturn(t.Context(), s.outbox, outboxsql.Moment{At: hour(left)}))
		s.wantTakenOver("after a return", i+1)
	}
}

func TestNoTakeoverIsRecordedFromATableThatCannotBeRead(t *testing.T) {
	for kind, config := range map[string]string{"slot": withSlot, "polling": withPolling} {
		t.Run(kind, func(t *testing.T) {
			s := newSceneWithTables(t, config)
			s.insertDone()
			store := s.ReadingOn(s.sql).Under(slotlock.None)
			for _, obstacle := range []string{"SET ROLE pg_monitor", "RESET ROLE; ALTER TABLE outbox RENAME TO away"} {
				_, err := s.sql.Exec(t.Context(), obstacle)
				s.must(err)
				for _, was := range []string{"garbage", `{"rows":true}`} {
					s.put(takeoverKey, was)
					s.must(store.RecordTakeover(t.Context(), s.outbox, outboxsql.Beginning{}, func() (bool, error) { return true, nil }))
					s.must(store.RenewTakeover(t.Context(), s.outbox))
					s.must(store.RecordReturn(t.Context(), s.outbox, outboxsql.Moment{At: hour(1)}))
					if got := s.stored(takeoverKey); got != was {
						t.Errorf("after %s: the record %s has become %s", obstacle, was, got)
					}
				}
			}
		})
	}
}

func TestATakeoverHasOnlyRowsThatAnotherRelayMayHaveDone(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	const ofAnotherInstance = `{"rows":false}`
	s.insertDone()
	s.must(s.RecordTakeover(t.Context(), s.outbox, outboxsql.Beginning{}, func() (bool, error) {
		s.put(takeoverKey, ofAnotherInstance)
		return true, nil
	}))
	s.wantTakenOver("another instance has written first", 0)

	testkit.Exec(t, s.url, "DELETE FROM outbox")
	s.must(s.RecordReturn(t.Context(), s.outbox, outboxsql.Moment{At: hour(1)}))
	if got := s.stored(takeoverKey); got != ofAnotherInstance {
		t.Errorf("no row was done during the absence, but the record is %s", got)
	}

	s.insertDone()
	s.put(takeoverKey, "garbage")
	testkit.Exec(t, s.url, "ALTER TABLE outbox SET (autovacuum_vacuum_insert_threshold = 50000, autovacuum_analyze_threshold = 20000)")
	s.must(s.RenewTakeover(t.Context(), s.outbox))
	s.wantTakenOver("a slot marks no row, also in a table of tidegate migrate", 1)
}
