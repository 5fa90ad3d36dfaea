package testkit

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
)

// standbySlot is the name of a standby's physical slot.
const standbySlot = "standby"

// Standby starts a streaming standby from a Backup. Since PostgreSQL 17, logical slots with failover are synchronized
// to the standby, and send nothing that it has not received.
func (pg *PG) Standby(t testing.TB) *PG {
	t.Helper()
	pg.admin(t, "postgres", "SELECT pg_create_physical_replication_slot('"+standbySlot+"', true)")
	options := []PGOption{
		func(o *pgcluster.Options) { o.StandbyOf = pg.Cluster },
		Conf("primary_slot_name", standbySlot), Conf("hot_standby_feedback", "on"),
	}
	if pg.SyncsSlots(t) {
		pg.Set(t, "synchronized_standby_slots", standbySlot)
		options = append(options, Conf("sync_replication_slots", "on"))
	}
	pg.Backup(t)
	return Postgres(t, options...)
}

// Clone starts an independent copy of the latest Backup, with its slots and its timeline.
func (pg *PG) Clone(t testing.TB) *PG {
	t.Helper()
	return Postgres(t, func(o *pgcluster.Options) { o.CopyOf = pg.Cluster })
}

// SyncsSlots reports whether this version can synchronize logical slots to standbys.
func (pg *PG) SyncsSlots(t testing.TB) bool {
	t.Helper()
	return Value[int](t, pg.URL("postgres"), "SELECT current_setting('server_version_num')::int") >= 170000
}

// AwaitSlot waits until a standby has the named logical slot, confirmed at least up to the LSN that is confirmed now.
// If the version does not synchronize slots, it does nothing. It triggers the synchronization, which by itself takes up
// to half a minute.
func (pg *PG) AwaitSlot(t testing.TB, standby *PG, name string) {
	t.Helper()
	if !pg.SyncsSlots(t) {
		return
	}
	confirmed := Value[string](t, pg.URL("postgres"), "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = $1", name)
	Eventually(t, startTimeout, func() bool {
		Exec(t, pg.URL("postgres"), "SELECT pg_log_standby_snapshot()")
		Exec(t, standby.URL("postgres"), "SELECT pg_reload_conf()") // wakes the slot synchronization worker
		return Value[bool](t, standby.URL("postgres"), `SELECT EXISTS (SELECT FROM pg_replication_slots
			WHERE slot_name = $1 AND synced AND NOT temporary AND confirmed_flush_lsn >= $2::pg_lsn)`, name, confirmed)
	}, "the standby has slot %s", name)
}

// Promote makes a standby the primary. This begins a new timeline.
func (pg *PG) Promote(t testing.TB) {
	t.Helper()
	pg.admin(t, "postgres", "SELECT pg_promote()")
}
