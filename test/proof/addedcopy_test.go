package proof_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// sceneBeforeAdding publishes the empty outbox first. The table outbox has the rows old1 and old2, and is not configured yet.
func sceneBeforeAdding(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+strings.ReplaceAll(plainTable, "outbox", "first")+insertSQL("old1 old2", young))
	s.listOnly("first")
	s.runBridge()
	return s
}

func (s *scene) listOnly(tables ...string) {
	for i, table := range tables {
		tables[i] = fmt.Sprintf(outboxOf, table)
	}
	s.outboxes = strings.Join(tables, ", ")
}

func (s *scene) addOutbox() {
	s.Helper()
	s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
	s.listOnly("first", "outbox")
}

// wantUnsent checks whether the rows that the table outbox had when it was added are recorded as unsent.
func (s *scene) wantUnsent(want bool) {
	s.Helper()
	b, err := s.records().StoredBoundary(s.Context(), s.source().Outbox("public.outbox"))
	s.must(err)
	if b.AddedOutbox.IsZero() == want {
		s.Errorf("the unsent rows are %+v, want some: %t", b.AddedOutbox, want)
	}
}

func (s *scene) limitStream(messages int64) {
	s.Helper()
	cfg := s.stream().CachedInfo().Config
	cfg.MaxMsgs, cfg.Discard = messages, jetstream.DiscardNew
	_, err := s.js.UpdateStream(s.Context(), cfg)
	s.must(err)
}

func TestTheRowsOfAnAddedOutboxGoFirst(t *testing.T) {
	t.Parallel()
	s := sceneBeforeAdding(t)
	s.exec("INSERT INTO outbox (id, status) VALUES ('of the old relay', 'SENT')")
	s.addOutbox()
	s.exec(insertSQL("new", young))

	s.runBridge()
	s.wantStored("old1 old2 new")
	s.wantLate("initial initial -")
	s.wantUnsent(false)
}

func TestAnInterruptedCopyOfAnAddedOutboxGoesOn(t *testing.T) {
	t.Parallel()
	s := sceneBeforeAdding(t)
	more := strings.Join(testkit.Column[string](t, s.url, "SELECT generate_series(1, 200)::text"), " ")
	s.exec(insertSQL(more, young))
	s.addOutbox()
	s.limitStream(150)
	bridge := inprocess.Start(t, s.config())
	bridge.Eventually(t, timeout, func() bool {
		cp, err := s.conn.ReadCheckpoint(t.Context(), "app")
		return err == nil && cp.Streams["OUTBOX"].Seq > 0
	}, "a checkpoint covers the first rows")
	bridge.Stop(t)
	s.awaitFreeSlot()
	s.wantUnsent(true)

	s.limitStream(-1)
	s.forgetIDs()
	s.writeAndDelete("deleted")
	s.runBridge()
	s.wantStored("old1 old2 " + more + " deleted")
	s.wantUnsent(false)
}

func TestRowsOfAnAddedOutboxThatAreNotCopiedStayReported(t *testing.T) {
	t.Parallel()
	for name, prevent := range map[string]func(*scene){
		"slot.snapshot is skip":      func(s *scene) { s.snapshot = "skip" },
		"no column defines an order": func(s *scene) { s.exec("ALTER TABLE outbox DROP seq") },
		"an id record was deleted": func(s *scene) {
			bucket, err := s.js.KeyValue(s.Context(), publish.ParkedBucket)
			s.must(err)
			s.must(bucket.Delete(s.Context(), parking.IDsKey("app", "public.first")))
		},
		"the stream has an event of the table": func(s *scene) {
			m := nats.NewMsg("outbox.of.another")
			m.Header.Set(jetstream.MsgIDHeader, "app/public.outbox/old1")
			m.Header.Set(event.HeaderID, "old1")
			_, err := s.js.PublishMsg(s.Context(), m)
			s.must(err)
			s.wantStored("old1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := sceneBeforeAdding(t)
			prevent(s)
			s.addOutbox()
			s.exec(insertSQL("new", young))

			s.runBridge()
			s.wantStored("new")
			s.wantUnsent(true)
		})
	}
}

// The slot may never send a row that was inserted before its table joined the publication.
func TestARowOfAnOpenTransactionIsNotForgottenWhenItsOutboxIsAdded(t *testing.T) {
	t.Parallel()
	s := sceneBeforeAdding(t)
	commit := inprocess.OpenTransaction(t, s.url, insertSQL("late", young))
	s.addOutbox()
	bridge := inprocess.Start(t, s.config())
	bridge.Eventually(t, timeout, func() bool {
		cp, err := s.conn.ReadCheckpoint(t.Context(), "app")
		return err == nil && cp.Streams["OUTBOX"].Seq > 0 && !cp.IsCopying()
	}, "the copy is complete")
	commit()
	bridge.Stop(t)
	s.awaitFreeSlot()
	s.wantUnsent(true)

	s.recover(flags{})
	s.wantStored("old1 old2 late")
}

func TestAnOutboxThatIsListedAgainIsNotCopied(t *testing.T) {
	t.Parallel()
	s := sceneBeforeAdding(t)
	s.addOutbox()
	s.runBridge()
	s.wantStored("old1 old2")
	s.expire()
	s.listOnly("first")
	s.runBridge()

	s.listOnly("first", "outbox")
	s.runBridge()
	s.wantStored("")
}

// The operator accepts new message ids as the refusal advises.
func TestARenamedOutboxIsNotCopied(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := sceneBeforeAdding(t)
	s.addOutbox()
	s.runBridge()
	s.wantStored("old1 old2")
	s.expire()
	s.exec("ALTER TABLE outbox RENAME TO renamed")
	s.listOnly("first", "renamed")
	bucket, err := s.js.KeyValue(t.Context(), publish.ParkedBucket)
	s.must(err)
	s.must(bucket.Purge(t.Context(), parking.IDsKey("app", "public.outbox")))
	s.must(bucket.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)))

	s.runBridge()
	s.wantStored("")
}
