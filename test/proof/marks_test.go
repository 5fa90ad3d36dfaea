package proof_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// markedScene polls an outbox whose mark is a status with a time. setup runs after the table is created.
func markedScene(t *testing.T, setup string) *scene {
	t.Helper()
	s := newScene(t, polling, plainTable+"ALTER TABLE outbox ADD sent_at timestamptz;"+setup)
	s.outboxes = strings.Replace(s.outboxes, "done: SENT", "done: SENT, at: sent_at", 1)
	return s
}

// markByHand inserts rows as someone else has marked them.
func markByHand(ids string) string {
	return fmt.Sprintf("INSERT INTO outbox (id, status, sent_at) SELECT unnest(string_to_array('%s', ' ')), 'SENT', now();", ids)
}

// poll lets a new bridge publish and mark new rows.
func (s *scene) poll(ids string) {
	s.Helper()
	s.exec(insertSQL(ids, young))
	s.runBridge()
}

// awaitGap runs a bridge until it has opened a gap.
func (s *scene) awaitGap() {
	s.Helper()
	bridge := inprocess.Start(s.T, s.config())
	bridge.Eventually(s.T, timeout, func() bool {
		gap, _ := s.records().ReadGap(s.Context())
		return gap != nil && s.allMarked()
	}, "a gap is open")
	bridge.Stop(s.T)
}

// restoreNATS replaces all that NATS has stored. The next wantStored reads the stream from its present end.
func (s *scene) restoreNATS(backup string) {
	s.Helper()
	s.nats.Restore(s, backup)
	s.reconnect()
	s.stored, s.readUpTo = nil, 0
	if stream, err := s.js.Stream(s.Context(), "OUTBOX"); err == nil {
		s.readUpTo = stream.CachedInfo().State.LastSeq
	}
}

func (s *scene) reconnect() {
	s.Helper()
	conn, err := s.source().DialNATS(s.Context(), publish.Hooks{})
	s.must(err)
	s.Cleanup(conn.Close)
	s.js, s.conn = s.nats.JetStream(s), conn
}

func TestAPollerOpensAGapIfNATSHasGoneBack(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*scene){
		"the mark has a time": func(*scene) {},
		"the mark has none":   func(s *scene) { s.outboxes = fmt.Sprintf(outboxOf, "outbox") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, "")
			prepare(s)
			s.poll("kept")
			backup := s.nats.Backup(t)
			s.reconnect()
			s.poll("lost1 lost2")
			s.restoreNATS(backup)

			s.exec(insertSQL("new", young))
			s.awaitGap()
			s.recover(flags{})
			s.poll("last")
			s.wantGap(false)
			s.wantStored("new lost1 lost2 last")
		})
	}
}

// A first start records the source before it records an outbox's mapping and message ids.
func TestAPollerOpensAGapIfNATSHasGoneBackIntoItsFirstStart(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, c := range map[string]struct {
		lost []string
		gap  bool
	}{
		"before the ids":     {[]string{parking.IDsKey("app", "public.outbox")}, true},
		"before the mapping": {[]string{parking.IDsKey("app", "public.outbox"), parking.MappingKey("app", "public.outbox")}, true},
		"without a loss":     {[]string{parking.IDsKey("app", "public.outbox"), parking.MappingKey("app", "public.outbox")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, markByHand("theirs"))
			inprocess.AcceptAll(t, s.config(), "another relay")
			s.poll("kept")
			bucket, err := s.js.Stream(t.Context(), publish.ParkedStream)
			s.must(err)
			for _, key := range c.lost {
				s.must(bucket.Purge(t.Context(), jetstream.WithPurgeSubject("$KV."+publish.ParkedBucket+"."+key)))
			}
			if c.gap {
				s.exec(markByHand("lost"))
				s.awaitGap()
				return
			}
			s.poll("last")
			s.wantGap(false)
		})
	}
}

// NATS has no record of the outbox then. Its marks count as tidegate's, unless the configuration names their column: see addedScene.
func TestAPollerOpensAGapIfNATSHasGoneBackToBeforeAnOutboxWasAdded(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		markedAt     string
		renamed, gap bool
	}{
		"the default mark":     {markedAt: young, gap: true},
		"older than NATS":      {markedAt: old},
		"under its other name": {markedAt: young, renamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, "CREATE TABLE added (LIKE outbox INCLUDING ALL, published_at timestamptz)")
			s.poll("kept")
			if c.renamed {
				bucket, err := s.js.KeyValue(t.Context(), publish.ParkedBucket)
				s.must(err)
				s.must(bucket.Delete(t.Context(), parking.IDsKey("app", "public.former")))
			}
			s.exec("INSERT INTO added (id, published_at) VALUES ('lost', " + c.markedAt + ")")
			s.outboxes += ", {table: public.added, stream: OUTBOX}"
			if !c.gap {
				s.poll("last")
				s.wantGap(false)
				return
			}
			s.awaitGap()
			s.recover(flags{})
			s.wantStored("kept lost")
		})
	}
}

// The rows' times show that they came after all that the stream has removed.
func TestAGapIsOpenedAlthoughOlderMessagesHaveExpired(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := markedScene(t, "")
	s.poll("expired")
	s.expire()
	backup := s.nats.Backup(t)
	s.reconnect()
	s.poll("lost")
	s.exec("UPDATE outbox SET created_at = now() + interval '1 h', sent_at = now() + interval '2 h' WHERE id = 'lost'")
	s.restoreNATS(backup)
	s.awaitGap()
}

func TestRowThatIsDatedAheadOpensNoGap(t *testing.T) {
	t.Parallel()
	s := markedScene(t, "")
	s.outboxes = fmt.Sprintf(outboxOf, "outbox") // the mark has no time
	s.poll("expired")
	s.expire()
	s.exec("UPDATE outbox SET created_at = now() + interval '61 s'")
	s.poll("last")
	s.wantGap(false)
}

// The table is too large to be read whole, and none of its newest rows is marked.
func TestAGapIsOpenedBehindABacklog(t *testing.T) {
	t.Parallel()
	s := markedScene(t, "ALTER TABLE outbox SET (fillfactor = 10);")
	s.poll("first")
	s.exec(markByHand("lost") + "INSERT INTO outbox (id, aggregate_type) SELECT n, 'cart' FROM generate_series(1, 25000) n")
	s.awaitGap()
}

func TestRowsThatSomeoneElseHasMarkedCanBeDismissed(t *testing.T) {
	t.Parallel()
	s := markedScene(t, "")
	s.poll("first")
	s.exec(markByHand("skipped") + insertSQL("next", young))
	s.awaitGap() // the row stalls no other
	s.wantPlan(incident.GapOpen, 0, 1)
	s.recover(flags{dismiss: true})
	s.poll("last")
	s.wantGap(false)
	s.wantStored("first next last")
}

// Each mark is later than all records in NATS, as after a kill. So only the stream's state explains that its message is gone.
func TestRemovedMessagesOpenNoGap(t *testing.T) {
	t.Parallel()
	consume := func(s *scene) {
		consumer, err := s.stream().Consumer(s.Context(), "worker")
		s.must(err)
		for range 2 {
			m, err := consumer.Next()
			s.must(err)
			s.must(m.DoubleAck(s.Context()))
		}
		testkit.Eventually(s, timeout, func() bool { return s.stream().CachedInfo().State.Msgs == 0 }, "the messages are removed")
	}
	for name, c := range map[string]struct {
		config jetstream.StreamConfig
		remove func(*scene)
	}{
		"none":             {jetstream.StreamConfig{}, func(*scene) {}},
		"limit":            {jetstream.StreamConfig{MaxMsgs: streamHolds}, (*scene).expire},
		"limit by subject": {jetstream.StreamConfig{MaxMsgsPerSubject: 1}, func(*scene) {}},
		"work queue":       {jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, consume},
		"interest":         {jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, consume},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, "")
			s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
			c.config.Name, c.config.Subjects = "OUTBOX", []string{"outbox.>"}
			_, err := s.nats.Stream(t, c.config).CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "worker"})
			s.must(err)
			s.poll("first second")
			c.remove(s)
			s.exec("UPDATE outbox SET sent_at = now() + interval '10 s'")
			s.poll("last")
			s.wantGap(false)
		})
	}
}

func TestAnAcceptedLossOpensNoGap(t *testing.T) {
	t.Parallel()
	s := markedScene(t, "")
	s.poll("lost")
	config := s.stream().CachedInfo().Config
	s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
	s.nats.Stream(t, config)
	s.exec("UPDATE outbox SET sent_at = now()")
	s.wantExit(exitcode.NATS)
	inprocess.AcceptAll(t, s.config(), "OUTBOX")
	s.poll("last")
	s.wantGap(false)
}

// wantExit checks that a bridge ends with an exit code, and returns its hint.
func (s *scene) wantExit(code int) (hint string) {
	s.Helper()
	err := inprocess.Start(s.T, s.config()).Wait(s.T, timeout)
	if exitcode.Code(err) != code {
		s.Fatalf("the bridge ends with %v, want exit code %d", err, code)
	}
	return exitcode.Hint(err)
}

func (s *scene) wantUndecided() {
	s.Helper()
	if hint := s.wantExit(exitcode.Usage); !strings.Contains(hint, "accept --yes") || !strings.Contains(hint, "recover --yes") {
		s.Fatalf("the hint does not name both commands: %s", hint)
	}
}

func TestMarksInAnEmptyNATSAreRecovered(t *testing.T) {
	t.Parallel()
	for _, stream := range []string{"absent", "created again"} {
		t.Run(stream, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, "")
			s.poll("lost1 lost2")
			config := s.stream().CachedInfo().Config
			s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
			s.must(s.js.DeleteKeyValue(t.Context(), publish.ParkedBucket))
			if stream != "absent" {
				s.nats.Stream(t, config)
			}

			s.wantUndecided()
			if _, err := s.js.Stream(t.Context(), publish.ParkedStream); err == nil {
				t.Error("the refused start has created the bucket")
			}
			plan := s.recover(flags{})
			if !slices.ContainsFunc(plan.Twice, func(c incident.Cost) bool { return c.Kind == "other_relay" }) {
				t.Errorf("the plan does not say that the rows may be another relay's: %v", plan.Twice)
			}
			s.poll("last")
			s.wantGap(false)
			s.wantStored("lost1 lost2 last")
		})
	}
}

func TestATakeoverIsAcceptedOnce(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := markedScene(t, markByHand("theirs"))
	s.wantUndecided()
	inprocess.AcceptAll(t, s.config(), "another relay")
	s.exec(markByHand("meanwhile")) // the old relay was still running
	s.poll("first")

	// An outbox that is added later needs the command too.
	s.exec("CREATE TABLE other (LIKE outbox INCLUDING ALL); INSERT INTO other (id, status) VALUES ('added', 'SENT')")
	s.outboxes += ", " + fmt.Sprintf(outboxOf, "other")
	inprocess.AcceptAll(t, s.config(), "another relay")
	s.poll("second")
	s.poll("third")
	s.wantGap(false)
	s.recover(flags{})
	s.wantStored("first second third")
}

// A slot records a takeover only if its configuration names the mark. Otherwise only its id record shows that it has run.
func TestASwitchFromASlotNeedsNoDecision(t *testing.T) {
	t.Parallel()
	for name, ofSlot := range map[string]string{
		"the slot knew the mark": fmt.Sprintf(outboxOf, "outbox"),
		"it did not":             "{table: public.outbox, stream: OUTBOX, only: {aggregate_type: [order]}}",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := markedScene(t, insertSQL("expired", young))
			withMark := s.outboxes
			s.kind, s.outboxes = withSlot, ofSlot
			s.runBridge()
			s.expire()
			s.exec("UPDATE outbox SET status = 'SENT', sent_at = now()")
			testkit.DropSlots(t, s.url)
			checkpoints, err := s.js.KeyValue(t.Context(), publish.Bucket)
			s.must(err)
			s.must(checkpoints.Delete(t.Context(), "app"))

			s.kind, s.outboxes = polling, withMark
			s.poll("first")
			s.poll("second")
			s.wantGap(false)
			s.wantStored("expired first second")
		})
	}
}
