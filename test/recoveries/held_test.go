package recoveries_test

import (
	"syscall"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The histories meet a held slot only by chance: a bridge holds it for a moment before it notices a loss and ends.
func TestRepeatsAreCountedOnceTheSlotIsFree(t *testing.T) {
	const rows = 3
	t.Parallel()
	plain := func(v *variant) { *v = variant{replicas: 1, leastRights: true} }
	s := newSystem(t, history{name: "slot-held", kind: "wal", fix: plain}, 1)
	defer s.close()

	s.startActive()
	testkit.Eventually(s, timeout, s.hasFinishedFirstStart, "the first start is complete")
	s.write(s.main, rows, ordinary)
	s.awaitPublished()
	s.stopBridges(syscall.SIGTERM)
	purgeStream(s)

	holder := s.holdSlot()
	before := s.state()
	for _, flags := range [][]string{nil, {"--yes"}} {
		if code, p := s.runRecover(flags...); code != exitToDo || !p.waitsToCount() {
			s.Errorf("while the slot is held, recover %v ends with %d: %+v", flags, code, p)
		}
	}
	if after := s.state(); after != before {
		s.Errorf("while the slot is held, recover has changed\n%s\nto\n%s", before, after)
	}

	s.must(holder.Close(s.Context()))
	s.AwaitSessionsEnded(s)
	announced := newRecovery(true, true)
	if p := s.announce(announced); announced.twice[s.main.name] != rows || len(ofKind(p.Lost, "not_compared")) > 0 {
		s.Errorf("the second plan does not count %d repeats: %+v", rows, p)
	}

	s.recoverAsPrinted()
	s.wantEachOnce()
}

// holdSlot returns a connection that holds the slot until it is closed, and confirms nothing.
func (s *system) holdSlot() *pgconn.PgConn {
	slotName := testkit.Value[string](s, s.URL, `SELECT slot_name FROM pg_replication_slots`)
	publicationName := testkit.Value[string](s, s.URL, `SELECT pubname FROM pg_publication`)
	arguments := []string{"proto_version '1'", "publication_names '" + publicationName + "'"}

	conn, err := pgconn.Connect(s.Context(), s.URL+"&replication=database&wal_sender_timeout=0")
	s.must(err)
	s.must(pglogrepl.StartReplication(s.Context(), conn, slotName, 0, pglogrepl.StartReplicationOptions{PluginArgs: arguments}))
	return conn
}
