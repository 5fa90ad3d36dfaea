// Package incidents_test follows each incident of docs/recovery.md and docs/operations.md on an installation that is broken in that way. It checks that the
// symptoms on the page appear, runs the page's own commands, and then compares everything that was committed with everything that
// is stored.
package incidents_test

import (
	"os"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// incident is a guide, and a way to cause its incident.
type incident struct {
	page    string
	options env.Options
	version string // of PostgreSQL, as installed for `make test-versions`; empty: the installed one
	standby bool   // the source has a streaming standby
	short   bool   // part of `make test-all`, with a slot
	tables  bool   // also followed with a published table
	cause   func(*system)
	check   func(*system) // checks more than that every row is stored once; may be nil

	// slotOnly says why the incident cannot happen with polling.
	slotOnly string
	// replace is the cause with polling, if the database is replaced. The bridge then continues, so the guide "failover" applies.
	replace func(*system)
}

const noSlot = "polling has no slot"

var incidents = []incident{
	{page: "slot-lost", options: env.Options{Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")}}, cause: loseSlot, slotOnly: noSlot},
	{page: "slot-dropped", short: true, cause: dropSlot, slotOnly: noSlot},
	{page: "failover", tables: true, version: "18", standby: true, cause: failOver, replace: switchOver},
	{page: "failover-behind", tables: true, version: "17", standby: true, cause: failOverToLaggingStandby, replace: promoteLaggingStandby},
	{page: "failover-without-slot", tables: true, standby: true, cause: failOverWithoutSlot, slotOnly: noSlot},
	{page: "postgres-restored", tables: true, cause: restorePostgres, replace: restoreUnderBridge},
	{page: "major-upgrade", tables: true, cause: upgrade, replace: func(s *system) { s.PG.Upgrade(s.T) }},
	{page: "blue-green", cause: switchToGreen, slotOnly: noSlot},
	{page: "publication-altered", cause: alterPublication, slotOnly: "polling has no publication"},
	{page: "stream-deleted", tables: true, cause: deleteStream},
	{page: "stream-purged", tables: true, cause: purgeStream},
	{page: "nats-restored", tables: true, cause: restoreNATS},
	{page: "wal-filling", options: env.Options{Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "256MB")}}, cause: fillWAL, check: checkWALReleased, slotOnly: noSlot},
	{page: "bridge-stuck", cause: fillStream},
}

// allEnv is the environment variable that enables all guides: `make incidents` sets it.
const allEnv = "INCIDENTS"

func TestGuideResolvesItsIncident(t *testing.T) {
	part := testkit.PartOf(t)
	if os.Getenv(allEnv) != "" {
		part.Run("dump/both", func(t *testing.T) { followWithTable(t, incident{page: "major-upgrade", cause: dumpAndRestore}, false) })
	}
	for _, i := range incidents {
		if i.tables && os.Getenv(allEnv) != "" {
			part.Run(i.page+"/table", func(t *testing.T) { followWithTable(t, i, true) })
			part.Run(i.page+"/both", func(t *testing.T) { followWithTable(t, i, false) })
		}
		for _, mode := range env.Modes() {
			if !i.runsIn(mode) {
				continue
			}
			part.Run(i.page+"/"+mode.String(), func(t *testing.T) {
				t.Parallel()
				i := i.in(mode)
				p := readPage(t, i.page)
				s := newSystem(t, &i)
				i.cause(s)
				s.awaitSymptoms(p)
				s.follow(p)
				s.checkResolved()
				if i.check != nil {
					i.check(s)
				}
			})
		}
	}
}

func TestPrintedAdviceResolvesTheIncident(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	part := testkit.PartOf(t)
	for _, i := range incidents {
		for _, mode := range env.Modes() {
			// With polling, the bridge goes on after its database was replaced, as it does after a failover with the slot.
			needsNoStep := i.in(mode).page == "failover"
			if needsNoStep || !i.runsIn(mode) {
				continue
			}
			part.Run(i.page+"/"+mode.String(), func(t *testing.T) {
				t.Parallel()
				i := i.in(mode)
				s := newSystem(t, &i)
				i.cause(s)
				s.awaitSymptoms(readPage(t, i.page))
				s.checkErrorAdvice()
				s.followAdvice()
				s.checkResolved()
			})
		}
	}
}

// runsIn reports whether the incident can happen in a mode, and is part of this run.
func (i incident) runsIn(mode env.Mode) bool {
	all := os.Getenv(allEnv) != ""
	if mode.Polls() {
		return all && i.slotOnly == ""
	}
	return all || i.short
}

func loseSlot(s *system) {
	s.bridge.Kill(s.T)
	s.LoseSlot(s.T)
	s.bridge = s.Launch(s.T)
	s.awaitExit(4)
}

func dropSlot(s *system) {
	s.bridge.Kill(s.T)
	testkit.DropSlots(s.T, s.URL)
	s.awaitRows(100)
	s.bridge = s.Launch(s.T)
	s.awaitExit(4)
}

func alterPublication(s *system) {
	testkit.Exec(s.T, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	s.awaitRows(100)
	s.awaitExit(7)
}

func deleteStream(s *system) {
	s.AwaitConfirmed(s.T, timeout)
	if err := s.JS.DeleteStream(s.Context(), env.Stream); err != nil {
		s.Fatal(err)
	}
	s.awaitLoss()
}

func purgeStream(s *system) {
	s.AwaitConfirmed(s.T, timeout)
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if err != nil {
		s.Fatal(err)
	}
	if err := stream.Purge(s.Context()); err != nil {
		s.Fatal(err)
	}
	s.awaitLoss()
}

// restoreNATS restores stream and checkpoint to an earlier state.
func restoreNATS(s *system) {
	s.AwaitConfirmed(s.T, timeout)
	backup := s.NATS.Backup(s.T)
	s.AwaitStored(s.T, 300)
	s.AwaitConfirmed(s.T, timeout)
	s.NATS.Restore(s.T, backup)
	s.awaitLoss()
}

// awaitRows waits until the application has committed n more rows.
func (s *system) awaitRows(n int) {
	s.Helper()
	rows := s.Rows(s.T)
	testkit.Eventually(s.T, timeout, func() bool { return s.Rows(s.T) >= rows+n }, "rows are written")
}
