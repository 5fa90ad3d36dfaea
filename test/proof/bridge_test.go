package proof_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// sameTime gives rows with the same id the same message id.
const sameTime = "'2020-01-01Z'"

// forgetIDs waits until the duplicate window has passed, after which only the bridge can prevent a second copy.
func (s *scene) forgetIDs() {
	s.Helper()
	s.store("probe")
	testkit.Eventually(s, timeout, func() bool {
		before := s.stream().CachedInfo().State.LastSeq
		s.store("probe")
		return s.stream().CachedInfo().State.LastSeq > before
	}, "the stream forgets ids")
}

func TestAPollerSkipsARowOnlyIfItsOwnMessageIsStored(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("stored changed redelivered", sameTime)+"CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	s.outboxes = fmt.Sprintf(outboxOf, "other") + ", " + s.outboxes
	s.runBridge()
	s.exec("INSERT INTO other (id, created_at) VALUES ('twin', " + sameTime + ");" + insertSQL("last", sameTime))
	s.runBridge()
	s.readStream()
	own, err := s.stream().GetMsg(t.Context(), 3)
	s.must(err)
	own.Header.Set(event.HeaderMsgID, own.Header.Get(event.HeaderMsgID)+";replay=monday")
	_, err = s.js.PublishMsg(t.Context(), &nats.Msg{Subject: own.Subject, Header: own.Header, Data: own.Data})
	s.must(errors.Join(err, s.stream().DeleteMsg(t.Context(), 3)))
	s.forgetIDs()
	s.readStream()
	s.stored = nil

	// A failover has lost the marks, and the last row.
	s.exec("UPDATE outbox SET status = 'NEW'; DELETE FROM outbox WHERE id = 'last'")
	s.exec("UPDATE outbox SET payload = 'another event' WHERE id = 'changed';" + insertSQL("twin", sameTime))
	s.exec("INSERT INTO outbox (id, aggregate_type) VALUES ('foreign', 'cart')")
	s.runBridge()
	s.wantStored("changed redelivered twin")
}

func TestARowWithTheIDOfAnotherEventIsPublished(t *testing.T) {
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable)
		config := s.stream().CachedInfo().Config
		config.Duplicates = time.Hour
		_, err := s.js.UpdateStream(t.Context(), config)
		s.must(err)
		for _, payload := range []string{"first", "second"} {
			s.exec("DELETE FROM outbox; INSERT INTO outbox (id, payload, created_at) VALUES ('reused', '" + payload + "', " + sameTime + ")")
			s.runBridge()
			s.wantStored("reused")
		}
	})
}

// tappedConn shows what a client writes, before the server gets it.
type tappedConn struct {
	net.Conn
	writing func([]byte)
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.writing(p)
	return c.Conn.Write(p)
}

// beforeStreamInfo makes the connections to NATS of later configurations call a function whenever they are about to ask for the stream's state.
func (s *scene) beforeStreamInfo(call func()) {
	writing := func(data []byte) {
		if bytes.Contains(data, []byte("$JS.API.STREAM.INFO.OUTBOX")) {
			call()
		}
	}
	s.dialNATS = func(network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return tappedConn{conn, writing}, err
	}
}

// The stream is purged after it has stored the row, just before the poller next asks for its state.
func TestARowThatTheStreamHasJustLostIsNotMarked(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("lost", young))
	stream := s.stream()
	lose := sync.OnceFunc(func() { _ = stream.Purge(t.Context()) })
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(timeout/3))
	defer cancel()
	s.beforeStreamInfo(func() {
		if info, err := stream.Info(t.Context()); err == nil && info.State.Msgs > 0 {
			lose()
		}
	})
	bridge, err := service.New(s.config(), s.log())
	s.must(err)
	if err := bridge.Run(ctx); !publish.IsLoss(err) {
		t.Errorf("the bridge ends with %v", err)
	}
	if status := testkit.Value[string](t, s.url, "SELECT status FROM outbox"); status != "NEW" {
		t.Errorf("the lost row is marked as %s", status)
	}
}

// The stream has no older message of ours. It is purged between two rows of a batch, so it holds the newest one.
func TestAPurgeWithinABatchIsNoticedAndRemembered(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("expired", young))
	s.runBridge()
	s.expire()
	bridge := inprocess.Start(t, s.config())
	testkit.Eventually(t, timeout, func() bool {
		type record struct{ Fingerprint publish.Fingerprint }
		saved, _, err := records.StreamRecord[record]("app", "OUTBOX").Read(t.Context(), s.conn)
		return err == nil && saved.Fingerprint.First > 1
	}, "the poller has seen that its message has expired")
	s.must(bridge.End(t))
	config := s.stream().CachedInfo().Config
	config.MaxMsgs = -1
	stream, err := s.js.UpdateStream(t.Context(), config)
	s.must(err)

	s.exec(insertSQL("lost kept", young))
	kept := s.readUpTo + 2
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience(timeout/3))
	defer cancel()
	s.beforeStreamInfo(func() {
		if _, err := stream.GetMsg(t.Context(), kept); err == nil {
			_ = stream.Purge(t.Context(), jetstream.WithPurgeSequence(kept))
		}
	})
	for _, which := range []string{"the bridge", "the next bridge"} {
		bridge, err := service.New(s.config(), s.log())
		s.must(err)
		if err := bridge.Run(ctx); !publish.IsLoss(err) || s.allMarked() {
			t.Fatalf("%s ends with %v; the rows are marked: %t", which, err, s.allMarked())
		}
	}
}

func TestADriftCheckPassesOnlyWALWhoseRowsWereAllPublished(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert')")
	monitor := drift.New(s.source())
	defer monitor.Disconnect()
	s.must(monitor.Check(t.Context()))
	safe := monitor.SafeLSN()

	altering := testkit.Connect(t, s.url)
	_, err := altering.Exec(t.Context(), "BEGIN; ALTER PUBLICATION tidegate SET (publish = 'truncate')")
	s.must(err)
	s.insert("a", young)
	if err := monitor.Check(t.Context()); err == nil || monitor.SafeLSN() != safe {
		t.Errorf("a check passes beside an open ALTER: %v", err)
	}

	_, err = altering.Exec(t.Context(), "COMMIT")
	s.must(err)
	s.exec("ALTER PUBLICATION tidegate SET (publish = 'insert')")
	if err := monitor.Check(t.Context()); !errorpolicy.IsDrift(err) || monitor.SafeLSN() != safe {
		t.Errorf("a check passes after a change that was undone: %v", err)
	}
}

// The application holds the lock of each row while it is published, and commits an update when the poller waits to mark it.
func TestARowThatIsUpdatedWhileItIsPublishedIsStoredOnceForEachEvent(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("first changed last", young))
	application := testkit.Connect(t, s.url)
	_, err := application.Exec(t.Context(), "BEGIN; UPDATE outbox SET payload = 'another event' WHERE id = 'changed'; UPDATE outbox SET id = id WHERE id = 'last'")
	s.must(err)
	bridge := inprocess.Start(t, s.config())
	testkit.Eventually(t, timeout, func() bool { return s.stream().CachedInfo().State.Msgs == 3 }, "the rows are stored")
	s.wantStored("first changed last")
	_, err = application.Exec(t.Context(), "COMMIT")
	s.must(err)
	testkit.Eventually(t, timeout, s.allMarked, "the rows are marked")
	s.must(bridge.End(t))
	s.wantStored("changed")
}

// The table looks as if another instance had been interrupted after it has marked the first row of a batch.
func TestARunningPollerDoesNotRepeatTheRestOfAPartlyMarkedBatch(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("first second", young))
	bridge := inprocess.Start(t, s.config())
	testkit.Eventually(t, timeout, s.allMarked, "the rows are marked")
	s.forgetIDs()
	s.exec("UPDATE outbox SET status = 'NEW' WHERE id = 'second'")
	testkit.Eventually(t, timeout, s.allMarked, "the row is marked again")
	s.must(bridge.End(t))
	s.wantStored("first second")
}

// Nothing in the catalog shows it afterwards.
func TestAPartitionThatWasSeenUnloggedIsRemembered(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, partitionedTable+`CREATE TABLE rest PARTITION OF outbox DEFAULT;
		CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root)`)
	running, next := drift.New(s.source()), drift.New(s.source())
	defer running.Disconnect()
	defer next.Disconnect()
	s.must(running.Check(t.Context()))
	s.exec("ALTER TABLE rest SET UNLOGGED")
	if err := running.Check(t.Context()); err == nil {
		t.Fatal("the check passes")
	}
	s.exec("ALTER TABLE rest SET LOGGED")
	if found, _, err := next.CheckSince(t.Context(), &publish.Checkpoint{Catalog: running.Verified().JSON}); found == nil || err != nil {
		t.Errorf("the next start finds no drift: %v", err)
	}
}
