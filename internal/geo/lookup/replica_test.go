package lookup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// replicaFixture is a fixture whose look-ups use a streaming standby.
type replicaFixture struct {
	*fixture
	standby string // URL of the same database on the standby
	control string // URL of the database postgres on the standby, which exists from the start
	log     bytes.Buffer
}

func newReplicaFixture(t *testing.T) *replicaFixture {
	t.Helper()
	pg := testkit.Postgres(t, testkit.Conf("autovacuum", "off"))
	standby := pg.Standby(t)
	p := &replicaFixture{fixture: newFixtureOn(t, pg, "id int PRIMARY KEY, version int, geom geometry")}
	config, err := pgx.ParseConfig(p.url)
	if err != nil {
		t.Fatal(err)
	}
	p.standby, p.control = standby.URL(config.Database), standby.URL("postgres")
	p.lookup, err = lookup.New(p.url, p.standby, nil, pgsession.Unlimited(), slog.New(slog.NewTextHandler(&p.log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.lookup.Close)
	p.exec("CREATE PUBLICATION p FOR TABLE features")
	p.exec("SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
	p.exec("INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)')")
	p.catchUp()
	return p
}

// catchUp waits until the standby has replayed everything.
func (p *replicaFixture) catchUp() {
	p.t.Helper()
	end := testkit.Value[string](p.t, p.url, "SELECT pg_current_wal_insert_lsn()::text")
	testkit.Exec(p.t, p.url, "SELECT pg_logical_emit_message(true, '', '')") // flushes all WAL before it
	testkit.Eventually(p.t, patience, func() bool {
		return testkit.Value[bool](p.t, p.control, "SELECT pg_last_wal_replay_lsn() >= $1::pg_lsn", end)
	}, "the standby has %s", end)
}

// pauseReplay pauses the WAL replay of the standby.
func (p *replicaFixture) pauseReplay() {
	p.t.Helper()
	testkit.Exec(p.t, p.control, "SELECT pg_wal_replay_pause()")
	testkit.Eventually(p.t, patience, func() bool {
		return testkit.Value[string](p.t, p.control, "SELECT pg_get_wal_replay_pause_state()") == "paused"
	}, "the replay is paused")
}

func (p *replicaFixture) resumeReplay() {
	testkit.Exec(p.t, p.control, "SELECT pg_wal_replay_resume()")
}

// commitBeforeReplay commits a new version of feature 1. The standby has replayed the update but not the commit. The returned row looks
// the feature up.
func (p *replicaFixture) commitBeforeReplay(version string) *lookup.Row {
	p.t.Helper()
	tx, err := testkit.Connect(p.t, p.url).Begin(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	row := p.row("1", version)
	if err := tx.QueryRow(p.t.Context(), "UPDATE features SET version = "+version+" RETURNING pg_current_xact_id()::xid").Scan(&row.XID); err != nil {
		p.t.Fatal(err)
	}
	p.catchUp()
	p.pauseReplay()
	if err := tx.Commit(context.Background()); err != nil {
		p.t.Fatal(err)
	}
	row.Commit = p.commitLSN(row.XID)
	return row
}

// commitLSN returns the commit LSN of a transaction, from its Begin message.
func (p *replicaFixture) commitLSN(xid uint32) decoder.LSN {
	p.t.Helper()
	begin := testkit.Value[[]byte](p.t, p.url, `SELECT data FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')
		WHERE get_byte(data, 0) = ascii('B') AND xid::text = $1`, fmt.Sprint(xid))
	return decoder.LSN(binary.BigEndian.Uint64(begin[1:]))
}

func (p *replicaFixture) wantBatch(row *lookup.Row, byPrimary int) {
	p.t.Helper()
	p.batch(row)
	p.wantAnswer(row, byPrimary)
}

func (p *replicaFixture) wantAnswer(row *lookup.Row, byPrimary int) {
	p.t.Helper()
	if f := row.Feature; f.Status != geometry.StatusOK || string(f.Version) != string(row.Version) {
		p.t.Errorf("status %q, version %s; want version %s", f.Status, f.Version, row.Version)
	}
	if got := p.lookup.ByPrimary(); got != byPrimary {
		p.t.Errorf("the primary answered %d rows, want %d: %s", got, byPrimary, p.log.String())
	}
}

func TestPrimaryAnswersWhatTheStandbyLacks(t *testing.T) {
	p := newReplicaFixture(t)
	p.testStandbyWaitsForTheCommit(t)
	p.testPrimaryAnswersForASlowStandby(t)
	p.testPromotedStandbyIsNotAsked(t)
}

func (p *replicaFixture) testStandbyWaitsForTheCommit(t *testing.T) {
	p.lookup.SetReplica(patience, 0)
	row := p.commitBeforeReplay("2")
	older := p.row("1", "1")
	older.Commit = 1
	done := make(chan error, 1)
	go func() { done <- p.lookup.Batch(t.Context(), []*lookup.Row{older, row, older}) }()
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, p.standby, `SELECT EXISTS (SELECT FROM pg_stat_activity
			WHERE application_name = 'tidegate lookup' AND query LIKE '%pg_last_wal_replay_lsn%')`)
	}, "the standby is asked for its replay position")
	select {
	case err := <-done:
		t.Fatalf("answered before the standby had the commit: %v, version %s", err, row.Feature.Version)
	default:
	}
	p.resumeReplay()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	p.wantAnswer(row, 0)
}

func (p *replicaFixture) testPrimaryAnswersForASlowStandby(t *testing.T) {
	p.lookup.SetReplica(2*time.Second, 0) // it always runs out, because the replay is paused
	row := p.commitBeforeReplay("3")
	p.wantBatch(row, 1)
	p.wantBatch(row, 1)
	const lost, back = "cannot use postgres.lookup_url", "using postgres.lookup_url again"
	if got := strings.Count(p.log.String(), lost); got != 1 || !strings.Contains(p.log.String(), "the standby is behind") {
		t.Errorf("logged %d times, want once: %s", got, p.log.String())
	}
	p.resumeReplay()
	testkit.Eventually(t, patience, func() bool {
		p.batch(row)
		return p.lookup.ByPrimary() == 0
	}, "the standby is asked again")
	if !strings.Contains(p.log.String(), back) {
		t.Errorf("the log does not report that the standby is used again: %s", p.log.String())
	}
	p.lookup.SetReplica(patience, 0)

	read := p.row("1", "3") // a row from the outbox table has no commit LSN
	p.wantBatch(read, 1)
	gone := p.row("7", "1")
	stale := p.row("1", "9")
	gone.Commit, stale.Commit = row.Commit, row.Commit
	p.batch(row, gone, stale)
	if gone.Feature.Status != geometry.StatusMissing || p.lookup.ByPrimary() != 2 {
		t.Errorf("missing feature: status %s, the primary answered %d rows", gone.Feature.Status, p.lookup.ByPrimary())
	}
}

// testPromotedStandbyIsNotAsked promotes the standby while its primary continues, so that their histories diverge.
func (p *replicaFixture) testPromotedStandbyIsNotAsked(t *testing.T) {
	testkit.Exec(t, p.standby, "SELECT pg_promote()")
	p.exec("UPDATE features SET version = 4")
	p.lookup.Close()
	p.wantBatch(p.row("1", "4"), 1)
	if !strings.Contains(p.log.String(), "neither the primary nor a standby") {
		t.Errorf("the log does not report the cause: %s", p.log.String())
	}
}

func TestLookupURLMayPointToThePrimary(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)')")
	l, err := lookup.New(f.url, f.url, nil, pgsession.Unlimited(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	l.SetReplica(patience, 0)
	f.lookup = l
	f.batch(f.row("1", "1"), f.row("2", "1"))
	if n := l.ByPrimary(); n != 0 {
		t.Errorf("%d rows were answered by the other connection", n)
	}
}
