package repair_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The copy of a marked outbox is the start with the most connections: it exports a snapshot, and reads which rows are done.
func TestTheStartLockNeedsNoFurtherConnection(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{
		Postgres: []testkit.PGOption{testkit.Conf("max_wal_senders", "2")},
		Config:   strings.Replace(env.Config, "table: public.outbox", "table: public.outbox, published: published_at", 1) + "slot: {snapshot: publish}\n",
	})
	testkit.Exec(t, s.URL, insertTwenty)
	alterRole(t, s, "CONNECTION LIMIT 5")
	dropSlotAfterRows(t, s)

	recoverWithinAMinute(t, s, 0)
	wantEachRowOnce(t, s)
}

// holdStartLock takes the start lock as another process would, and returns the pid of its walsender.
func holdStartLock(t *testing.T, s *env.System) (pid int, release func()) {
	t.Helper()
	src, err := source.New(inprocess.Load(t, s.Config, nil), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	lock, err := src.Lock(t.Context(), testkit.Connect(t, s.URL))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lock.Release)
	pid, _ = lock.Walsender()
	return pid, lock.Release
}

func TestACommandNamesTheHolderOfTheStartLockAndChangesNothing(t *testing.T) {
	for _, command := range []string{"recover --yes", "replay", "accept --yes", "remove --yes --force " + env.Source} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{})
			dropSlotAfterRows(t, s)
			if command == "accept --yes" {
				if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
					t.Fatal(err)
				}
			}
			checkpoint := func() uint64 {
				bucket, err := s.JS.Stream(t.Context(), "KV_"+publish.Bucket)
				if err != nil {
					t.Fatal(err)
				}
				return bucket.CachedInfo().State.LastSeq
			}
			before := checkpoint()
			pid, release := holdStartLock(t, s)

			call := testkit.Call{Args: strings.Fields(command), Config: s.Config}
			code, out := s.Program.Run(t, time.Minute, call)
			if code != 2 || !strings.Contains(out, fmt.Sprintf("pg_terminate_backend(%d)", pid)) {
				t.Fatalf("exit code %d, want 2 and pid %d:\n%s", code, pid, out)
			}
			if checkpoint() != before || inprocess.Slots(t, s.URL, "true") != 0 {
				t.Fatalf("the checkpoint or the slot has changed:\n%s", out)
			}

			release()
			if _, out := s.Program.Run(t, time.Minute, call); checkpoint() == before {
				t.Errorf("the command does nothing once the lock is free:\n%s", out)
			}
		})
	}
}

// The first bridge is frozen between the creation of its slot and its first record. It wakes when the second one has published.
func TestAFrozenStartLosesItsLockAndHarmsNothing(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	var proxy *testkit.Proxy
	s := env.New(t, env.Options{
		Config: env.Config + "slot: {snapshot: publish}\n",
		Through: func(pg, nats string) (string, string) {
			proxy, pg = testkit.ProxyURL(t, pg)
			return pg, nats
		},
	})
	testkit.Exec(t, s.URL, insertTwenty)

	var created, froze atomic.Bool
	reached, frozen := make(chan bool), make(chan bool)
	proxy.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte("CREATE_REPLICATION_SLOT")) {
			created.Store(true)
		} else if created.Load() && bytes.Contains(data, []byte("_setup")) && !froze.Swap(true) {
			close(reached)
			<-frozen
		}
	})
	first := s.Launch(t)
	<-reached
	first.Signal(t, syscall.SIGSTOP)
	close(frozen)

	second := s.Launch(t)
	second.WaitLog(t, time.Minute, "another process holds the start lock")
	second.WaitLog(t, time.Minute, "initial copy complete")
	records := func() map[string]uint64 {
		bucket, err := s.JS.Stream(t.Context(), publish.ParkedStream)
		if err != nil {
			t.Fatal(err)
		}
		boundary, err := bucket.GetLastMsgForSubject(t.Context(), "$KV."+publish.ParkedBucket+".answer."+env.Source+".boundary.*")
		if err != nil {
			t.Fatal(err)
		}
		return map[string]uint64{"boundary": boundary.Sequence, "walsender": testkit.Value[uint64](t, s.URL, "SELECT active_pid FROM pg_replication_slots")}
	}
	before := records()

	first.Signal(t, syscall.SIGCONT)
	first.WaitLog(t, time.Minute, "standing by: another instance holds the slot")
	if after := records(); !maps.Equal(after, before) {
		t.Errorf("the woken bridge has changed %v to %v", before, after)
	}
	testkit.Exec(t, s.URL, insertTwenty)
	wantEachRowOnce(t, s)
}
