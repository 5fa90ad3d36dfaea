package repair_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// wantHealthy requires that the bridge runs and publishes one more row, and that nothing is left to recover.
func (s *gapSystem) wantHealthy(published uint64) {
	s.Helper()
	s.wantPublished(published)
	s.bridge = s.Start(s.T)
	s.insert(1, "now()")
	s.AwaitConfirmed(s.T, time.Minute)
	s.want(0, "No incident was found, and no row that was examined is missing", "recover")
	s.wantPublished(published + 1)
}

// outageWithDoubt loses the slot with 5 new rows, 2 backdated ones and an updated one, and lets the stream expire.
func (s *gapSystem) outageWithDoubt() {
	s.Helper()
	env.Stop(s.T, s.bridge)
	testkit.Exec(s, s.URL, "UPDATE outbox SET event_type = 'e' WHERE seq = 2")
	s.insert(5, "now()")
	s.insert(2, "now() - interval '3 days'")
	s.LoseSlot(s.T)
	s.expire()
}

func TestRecoverAnnouncesAndPublishesDoubtfulRows(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	s.outageWithDoubt()
	s.want(3, "(public.outbox: 8) before any new event", "recover")
	s.want(3, "not examined: 9 rows of public.outbox", "recover")
	s.want(3, "May arrive twice: - 3 rows of public.outbox", "recover")
	s.wantPublished(10)
	s.want(0, "8 rows, 0 missing, 9 older ones not examined", "recover", "--yes")
	s.wantHealthy(18)
	s.want(0, "missing 0", "verify") // the updated row does not make the expired ones after it count as missing
}

func TestRecoverDismissesDoubtfulRowsOfAnOpenGap(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	s.outageWithDoubt()
	s.want(3, "tidegate recover --yes", "replay")
	s.want(0, "Events may be missing", "status")
	s.bridge = s.Start(t)
	s.want(0, "dismissed: 3 rows", "recover", "--yes", "--dismiss")
	s.awaitGap(false)
	s.wantPublished(15)
}

func TestRecoverAllPublishesRowsThatItCannotExamine(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	s.expire()
	s.want(0, "not examined: 10 rows", "recover")
	s.want(3, "May arrive twice: - 10 rows", "recover", "--all")
	testkit.Eventually(t, time.Minute, func() bool { // a repeated id is refused within the duplicate window
		s.Program.Run(t, commandTimeout, testkit.Call{Args: []string{"recover", "--all", "--yes"}, Config: s.Config})
		code, _ := s.Program.Run(t, commandTimeout, testkit.Call{Args: []string{"verify", "--all"}, Config: s.Config})
		return code == 0
	}, "every row is stored")
	s.wantPublished(20)
}

func TestRecoverReplacesASlotThatCannotPassADroppedPublication(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	testkit.Exec(t, s.URL, "DROP PUBLICATION tidegate")
	s.insert(5, "now()")
	s.Env["TIDEGATE_POSTGRES_URL"] = s.URL // the owner may create it
	s.want(3, `CREATE PUBLICATION "tidegate"`, "recover")
	s.want(0, "the plan changes", "recover", "--yes")
	s.wantHealthy(15)
}

func TestRecoverPrintsWhatTheRoleMayNotDoAndChangesNothing(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	role := "reader_" + testkit.Value[string](t, s.URL, "SELECT current_database()")
	testkit.Exec(t, s.URL, "CREATE ROLE "+role+" LOGIN REPLICATION; ALTER PUBLICATION tidegate SET (publish = 'update')")
	s.insert(5, "now()")
	s.Env["TIDEGATE_POSTGRES_URL"] = s.URL + "&user=" + role
	grant, alter := "GRANT SELECT ON public.outbox TO "+role, `ALTER PUBLICATION "tidegate" SET (publish = 'insert, update')`
	s.want(3, "you: let the bridge's role read the outboxes "+grant+"; 2. you: make the publication yield every row "+alter, "recover", "--yes")
	s.wantPublished(10)
	testkit.Exec(t, s.URL, grant+"; "+alter)
	s.want(0, "Published 5 rows", "recover", "--yes")
	s.wantHealthy(15)
}

func TestRecoverKnowsWhichRowsADeletedStreamHeld(t *testing.T) {
	testkit.Long(t)
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := &gapSystem{T: t, System: env.New(t, env.Options{Mode: mode})}
			s.bridge = s.Start(t)
			for _, rows := range []int{10, 5} { // the first ten are older than the first message
				s.insert(rows, "now()")
				s.AwaitAll(t, time.Minute)
				s.AwaitConfirmed(t, time.Minute)
			}
			env.Stop(t, s.bridge)
			if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
				t.Fatal(err)
			}
			s.want(3, "(public.outbox: 15)", "recover")
			s.want(3, "(public.outbox: 5)", "recover", "--dismiss")
		})
	}
}
