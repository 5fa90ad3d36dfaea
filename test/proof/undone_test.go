package proof_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const undoneEvents = health.ProblemExtra + " events of public.outbox"

// searchUndone runs a bridge until it has searched for undone events, and returns their ids as tidegate accept lists them.
func (s *scene) searchUndone() (ids []string) {
	s.Helper()
	var ended atomic.Bool
	bridge := inprocess.StartWithLogHook(s.T, s.config(), func(message string) {
		if message == "the search for undone events has ended" {
			ended.Store(true)
		}
	})
	bridge.Eventually(s.T, timeout, func() bool { return ended.Load() && s.isClaimed() && s.allMarked() }, "the search has ended")
	bridge.Stop(s.T)

	a, err := inprocess.CheckAccept(s.T, s.config())
	s.must(err)
	for _, e := range a.Events {
		ids = append(ids, idOf(e.MsgID))
	}
	if len(a.Findings) != min(len(ids), 1) {
		s.Fatalf("accept finds %v, with the events %v", a.Findings, ids)
	}
	return ids
}

// isClaimed reports whether a bridge has recorded that it polls the running server.
func (s *scene) isClaimed() bool {
	claimed, _, err := owner.PolledFrom(s.Context(), s.conn, "app")
	s.must(err)
	return claimed.Started.Equal(testkit.Value[time.Time](s, s.url, "SELECT pg_postmaster_start_time()"))
}

func idOf(msgID string) string {
	id, _, _ := strings.Cut(strings.TrimPrefix(msgID, "app/public.outbox/"), "@")
	return id
}

func (s *scene) wantUndone(want string) {
	s.Helper()
	if got := s.searchUndone(); !slices.Equal(got, strings.Fields(want)) {
		s.Fatalf("the undone events are %q, want %q", got, want)
	}
}

// failedOverScene has published two rows that its server has lost since.
func failedOverScene(t *testing.T) *scene {
	t.Helper()
	s := markedScene(t, "")
	s.poll("kept")
	s.exec(insertSQL("pending", young))
	s.pg.Backup(t)
	s.poll("undone1 undone2")
	s.pg.FailOver(t)
	return s
}

func (s *scene) awaitWarning(bridge *inprocess.Bridge, want bool) {
	s.Helper()
	bridge.Eventually(s.T, timeout, func() bool { return strings.Contains(bridge.Restriction(undoneEvents), "2 events") == want }, "the warning is as it should be")
}

func TestUndoneEventsAreReportedUntilTheyAreAccepted(t *testing.T) {
	t.Parallel()
	for name, accept := range map[string]func(*scene){
		"by accept":  func(s *scene) { inprocess.AcceptAll(s.T, s.config(), "lacks the rows") },
		"by recover": func(s *scene) { s.recover(flags{}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := failedOverScene(t)
			s.wantUndone("undone1 undone2")
			s.pg.Restart(t, testkit.Fast)
			s.wantUndone("undone1 undone2")

			bridge := inprocess.Start(t, s.config())
			s.awaitWarning(bridge, true)
			accept(s)
			s.awaitWarning(bridge, false)
			bridge.Stop(t)

			s.pg.Restart(t, testkit.Fast)
			s.wantUndone("")
			s.wantStored("kept pending undone1 undone2")
		})
	}
}

// The application has used the ids again before the bridge returns.
func TestUndoneEventsAreToldFromNewRowsWithTheirIDs(t *testing.T) {
	t.Parallel()
	s := failedOverScene(t)
	s.exec(insertSQL("undone1 undone2", young))
	s.wantUndone("undone1 undone2")
	s.wantStored("kept pending undone1 undone2 undone1 undone2")
}

func TestTheReportOfUndoneEventsEndsIfTheirRowsReturn(t *testing.T) {
	t.Parallel()
	s := markedScene(t, "")
	s.poll("kept")
	s.pg.Backup(t)
	s.poll("returns")
	row := testkit.Value[string](t, s.url, "SELECT outbox::text FROM outbox WHERE id = 'returns'")
	s.pg.Restore(t)
	s.wantUndone("returns")

	s.exec("INSERT INTO outbox SELECT ($1::text::outbox).*", row)
	s.pg.Restart(t, testkit.Fast)
	s.wantUndone("")
}

func TestDeletedRowsAreNotTakenForUndoneOnes(t *testing.T) {
	t.Parallel()
	crash := func(s *scene) { s.pg.Restart(s.T, testkit.Immediate) } // which resets the statistics, as a failover does
	for name, c := range map[string]struct {
		deleted, keys string
		restart       func(*scene)
	}{
		"none":                  {deleted: "", restart: crash},
		"the oldest":            {deleted: "a", restart: crash},
		"one in between":        {deleted: "b", restart: crash},
		"all":                   {deleted: "a b c", restart: crash},
		"the newest":            {deleted: "c", restart: func(s *scene) { s.pg.Restart(s.T, testkit.Fast) }},
		"as it says it does":    {deleted: "c", keys: "rows: deleted, ", restart: crash},
		"the newest, by itself": {deleted: "c", restart: func(*scene) {}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, "")
			s.outboxes = strings.Replace(s.outboxes, "only:", c.keys+"only:", 1)
			s.poll("a b c")
			s.exec("SET synchronous_commit = on; DELETE FROM outbox WHERE id = ANY (string_to_array('" + c.deleted + "', ' '))")
			c.restart(s)
			s.wantUndone("")
		})
	}
}

// The pooler is paused, so no statement of the bridge fails.
func TestAFailoverIsNoticedBehindAPooler(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := markedScene(t, "")
	s.poll("kept")
	s.pg.Backup(t)
	direct := s.url
	s.url = testkit.PgBouncer(t, direct, "admin_users = postgres")
	bridge := inprocess.Start(t, s.config())
	console, err := pgconn.ParseConfig(s.url)
	s.must(err)
	console.Database = "pgbouncer"
	admin, err := pgconn.ConnectConfig(t.Context(), console)
	s.must(err)
	defer admin.Close(t.Context())
	s.url = direct
	s.pollAdded(bridge, "outbox", "undone1")
	s.pollAdded(bridge, "outbox", "undone2")

	s.must(admin.Exec(t.Context(), "PAUSE").Close())
	s.pg.FailOver(t)
	s.must(admin.Exec(t.Context(), "RESUME").Close())
	s.pollAdded(bridge, "outbox", "new")
	s.awaitWarning(bridge, true)
}
