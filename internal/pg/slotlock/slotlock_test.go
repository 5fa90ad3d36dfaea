package slotlock_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// scene is a database with a publication, and a role that may only log in and replicate.
type scene struct {
	*testing.T
	source *source.Source
	// admin is the URL of a superuser.
	admin string
	sql   *pgx.Conn
	log   bytes.Buffer
}

func newScene(t *testing.T, pg *testkit.PG) *scene {
	name := "s_" + strings.ToLower(rand.Text())
	s := &scene{T: t, admin: pg.PlainDatabase(t)}
	testkit.Exec(t, s.admin, "CREATE PUBLICATION events; CREATE ROLE "+name+" LOGIN REPLICATION PASSWORD 'p'")
	login, err := url.Parse(s.admin)
	s.must(err)
	login.User = url.UserPassword(name, "p")

	s.source = &source.Source{Slot: slot.Config{URL: login.String(), Slot: name, Publication: "events"}, Log: slog.New(slog.NewTextHandler(&s.log, nil))}
	s.sql = testkit.Connect(t, login.String())
	return s
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) try() (*slotlock.Lock, error) {
	lock := slotlock.New(s.source.Slot.Slot)
	s.Cleanup(lock.Release)
	return lock, s.source.TryLock(s.Context(), s.sql, lock)
}

func (s *scene) take() *slotlock.Lock {
	s.Helper()
	lock, err := s.try()
	s.must(err)
	return lock
}

// holder returns nil if the lock is free.
func (s *scene) holder() *slotlock.HeldError {
	s.Helper()
	err := slotlock.CheckFree(s.Context(), s.sql, s.source.Slot.Slot)
	held, isHeld := errors.AsType[*slotlock.HeldError](err)
	if !isHeld {
		s.must(err)
	}
	return held
}

func (s *scene) awaitFree(timeout time.Duration) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return s.holder() == nil }, "the lock is free")
}

func (s *scene) slots() int {
	return testkit.Value[int](s, s.admin, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1", s.source.Slot.Slot)
}

// The server has one walsender, which was enough for a start without an exported snapshot.
func TestOneConnectionLocksCreatesAndStreams(t *testing.T) {
	t.Parallel()
	s := newScene(t, testkit.Postgres(t, testkit.Conf("max_wal_senders", "1")))
	lock := s.take()
	pid, _ := lock.Walsender()
	wantHeld := func(when string, holdsSlot bool) {
		t.Helper()
		_, err := s.try()
		if held, is := errors.AsType[*slotlock.HeldError](err); !is || held.PID != pid || held.HoldsSlot != holdsSlot {
			t.Fatalf("%s: a second process gets %v, want pid %d", when, err, pid)
		}
	}
	wantHeld("at first", false)

	_, err := slot.CreateSlot(t.Context(), lock, s.source.Slot, false)
	s.must(err)
	wantHeld("after the creation", false)

	stream, err := slot.ConnectOn(t.Context(), lock, s.source.Slot)
	s.must(err)
	_, err = stream.Start(t.Context())
	s.must(err)
	s.must(lock.Check(t.Context()))
	lock.Release()
	wantHeld("while it streams", true)

	s.must(stream.Close())
	s.awaitFree(time.Minute)
}

// A process of another release must find the lock under the same keys.
func TestTheKeysStay(t *testing.T) {
	t.Parallel()
	s := newScene(t, testkit.SharedPostgres(t))
	s.take()
	if testkit.Value[bool](t, s.admin, "SELECT pg_try_advisory_lock(hashtext('tidegate start'), hashtext($1))", s.source.Slot.Slot) {
		t.Error("the lock has other keys")
	}
}

func TestALockThatCannotBeUsedStopsNoStart(t *testing.T) {
	t.Parallel()
	for name, prevent := range map[string]string{
		"an ordinary session has its key": "SELECT pg_advisory_lock(hashtext('tidegate start'), hashtext('SLOT'))",
		"the function is denied":          "REVOKE EXECUTE ON FUNCTION pg_try_advisory_lock(int, int) FROM PUBLIC",
		"the locks are hidden":            "REVOKE SELECT ON pg_locks FROM PUBLIC; SELECT pg_advisory_lock(hashtext('tidegate start'), hashtext('SLOT'))",
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, testkit.SharedPostgres(t))
			_, err := testkit.Connect(t, s.admin).Exec(t.Context(), strings.ReplaceAll(prevent, "SLOT", s.source.Slot.Slot))
			s.must(err)

			s.must(s.take().Check(t.Context()))
			if !strings.Contains(s.log.String(), "cannot take the start lock") {
				t.Errorf("the log has no warning: %s", &s.log)
			}
		})
	}
}

func TestAHolderThatHasLostItsConnectionWritesNothing(t *testing.T) {
	t.Parallel()
	s := newScene(t, testkit.SharedPostgres(t))
	lock := s.take()
	created, err := slot.CreateSlot(t.Context(), lock, s.source.Slot, false)
	s.must(err)

	pid, since := lock.Walsender()
	ended, err := slot.TerminateOrphan(t.Context(), s.sql, s.source.Slot, slot.Walsender{PID: pid, Since: since})
	if !ended || err != nil {
		t.Fatalf("terminated %t, %v", ended, err)
	}
	s.awaitFree(time.Minute)

	_, recordErr := kvrecord.Record[int]{Key: "any"}.Write(t.Context(), lock, nil, 1, kvrecord.Version{})
	gapErr := records.Of(&source.Source{Config: &config.Config{}}, nil).Under(lock).CloseGap(t.Context(), &records.OpenGap{})
	phaseErr := pipeline.SavePhase(t.Context(), lock, &instance.Resources{}, &publish.Checkpoint{}, pipeline.ModeCopy, nil)
	_, dropErr := lock.DropSlot(t.Context(), created.ConsistentPoint)
	_, createErr := slot.CreateSlot(t.Context(), lock, s.source.Slot, true)
	_, connectErr := slot.ConnectOn(t.Context(), lock, s.source.Slot)
	for write, err := range map[string]error{"record": recordErr, "gap": gapErr, "phase": phaseErr, "drop": dropErr, "create": createErr, "connect": connectErr} {
		if !errors.Is(err, slotlock.ErrLost) || errorpolicy.Fatal(err) != nil {
			t.Errorf("%s: got %v", write, err)
		}
	}

	next := s.take()
	for _, c := range []struct {
		confirmed decoder.LSN
		dropped   bool
	}{{created.ConsistentPoint - 1, false}, {created.ConsistentPoint, true}} {
		dropped, err := next.DropSlot(t.Context(), c.confirmed)
		if err != nil || dropped != c.dropped || dropped != (s.slots() == 0) {
			t.Errorf("the next holder drops the slot at %s: %t, %v", c.confirmed, dropped, err)
		}
	}
}

func TestOnlyNoneStandsForNoLock(t *testing.T) {
	if err := slotlock.None.Check(t.Context()); err != nil {
		t.Errorf("None: %v", err)
	}
	defer func() { _ = recover() }()
	var forgotten *slotlock.Lock
	t.Errorf("the check of a nil lock returns %v", forgotten.Check(t.Context()))
}

func TestTheServerLimitsTheSilenceOfAHolder(t *testing.T) {
	t.Parallel()
	s := newScene(t, testkit.SharedPostgres(t))
	loan, err := s.take().Borrow(t.Context(), nil)
	s.must(err)
	defer loan.Return()

	const limit = "SELECT coalesce(current_setting('idle_session_timeout', true), current_setting('tcp_keepalives_idle'))"
	results, err := loan.Conn.Exec(t.Context(), limit).ReadAll()
	s.must(err)
	if got := string(results[0].Rows[0][0]); got != "45s" && got != "30" {
		t.Errorf("the limit is %s", got)
	}
}

// Both holders have taken their locks before the silent one. So they have outlasted its timeout when it loses the lock.
func TestOnlyASilentHolderLosesTheLock(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	scanning, streaming, silent := newScene(t, pg), newScene(t, pg), newScene(t, pg)
	if testkit.Value[int](t, silent.admin, "SELECT current_setting('server_version_num')::int") < 140000 {
		return // 13 notices only a peer that answers no keepalive, and a proxy answers them
	}
	scans := scanning.take()

	streams := streaming.take()
	testkit.Exec(t, streaming.admin, testkit.CreateSlotSQL(streaming.source.Slot.Slot))
	stream, err := slot.ConnectOn(t.Context(), streams, streaming.source.Slot)
	streaming.must(err)
	defer stream.Close()
	_, err = stream.Start(t.Context())
	streaming.must(err)

	proxy, through := testkit.ProxyURL(t, silent.source.Slot.URL)
	silent.source.Slot.ReplicationURL = through
	silent.take()
	proxy.Swallow()
	silent.awaitFree(time.Minute)

	if scanning.holder() == nil || streaming.holder() == nil || scans.Check(t.Context()) != nil {
		t.Errorf("the holders are %v and %v", scanning.holder(), streaming.holder())
	}
}
