package proof_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/accounting/tally"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// round runs a round of verification, which calls waiting whenever it has to wait.
func (s *scene) round(waiting func() error) (records.Verified, error) {
	s.Helper()
	round := selfcheck.Round{Source: s.source(), NATS: s.conn, Tally: &tally.Tally{}, Waiting: func(string) error { return waiting() }}
	var err error
	round.SQL, err = slot.ConnectSQL(s.Context(), round.Source.Slot, "selfcheck")
	s.must(err)
	defer source.CloseSQL(s.Context(), round.SQL)
	failed := errors.Join(round.Run(s.Context()), round.Failed["public.outbox"])
	record, err := s.records().ReadVerified(s.Context(), "public.outbox")
	s.must(err)
	return record, failed
}

// verify runs a round, for which the slot passes over all rows that it has not sent yet.
func (s *scene) verify() records.Verified {
	s.Helper()
	record, err := s.round(func() error {
		s.passOver()
		return nil
	})
	s.must(err)
	return record
}

func (s *scene) wantMissing(record records.Verified, want string) {
	s.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(record.Missing.IDs)), slices.Sorted(strings.FieldsSeq(want))) || len(record.Missing.Ranges) > 0 {
		s.Fatalf("verification calls %+v missing, want %q", record.Missing, want)
	}
}

// countUnsent does what a running bridge does now and then: it removes the rows from the records that it finds in the stream.
func (s *scene) countUnsent() {
	s.Helper()
	counter := unsent.Counter{Source: s.source(), Timeout: testkit.Patience(timeout), MayRecord: true}
	sql, err := slot.ConnectSQL(s.Context(), counter.Source.Slot, "unsent")
	s.must(err)
	defer source.CloseSQL(s.Context(), sql)
	_, err = counter.Count(s.Context(), sql, s.conn)
	s.must(err)
}

// store stores a message without a bridge.
func (s *scene) store(msgID string) {
	s.Helper()
	_, err := s.js.Publish(s.Context(), "outbox.order.a", nil, jetstream.WithMsgID(msgID))
	s.must(err)
}

func TestVerificationWaitsForRowsThatMayStillArrive(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	wantWait := func(because string) {
		t.Helper()
		waits := errors.New("the round waits")
		record, err := s.round(func() error { return waits })
		if !errors.Is(err, waits) {
			t.Fatalf("the round does not wait although %s: %v", because, err)
		}
		s.wantMissing(record, "")
	}

	s.insert("first", young)
	wantWait("the bridge is behind")
	s.advanceSlot()
	wantWait("the checkpoint is behind")

	undo := s.editCheckpoint(func(cp *publish.Checkpoint) { cp.Phase = pipeline.PhaseReplay })
	waited := 0
	_, err := s.round(func() error {
		if waited++; waited > 2 {
			return errors.New("the round goes on waiting")
		}
		s.passOver()
		return nil
	})
	if err == nil {
		t.Fatal("the round does not wait for a replay")
	}
	undo()

	// The row of the open transaction has a lower order value than a committed one, so no later round would look at it.
	open := testkit.Connect(t, s.url)
	_, err = open.Exec(t.Context(), "BEGIN;"+insertSQL("open", young))
	s.must(err)
	s.insert("last", young)
	record, err := s.round(func() error {
		_, err := open.Exec(t.Context(), "COMMIT")
		s.passOver()
		return err
	})
	s.must(err)
	s.wantMissing(record, "first open last")
}

func TestVerificationCallsARowMissingOnlyWithProof(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.exec(insertSQL("sent", young) + "INSERT INTO outbox (id, aggregate_type, payload) VALUES ('parked', 'order', repeat('x', 3000)), ('foreign', 'cart', '')")
	s.runBridge()
	s.store("app/public.outbox/early") // with a synchronous standby, a message is stored before its row is visible
	if record := s.verify(); record.Found != 1 || record.Lapse != "" || !record.Missing.IsZero() {
		t.Fatalf("the record is %+v, want one row that was found", record)
	}

	s.insert("early lost", young)
	s.wantMissing(s.verify(), "lost")

	s.insert("expired", young)
	s.store("app/public.outbox/expired")
	s.expire()
	s.wantMissing(s.verify(), "lost")

	s.insert("forgotten", young)
	_, err := s.round(func() error { // while a round has the row
		s.must(s.records().Under(slotlock.None).RecordForgotten(t.Context(), "public.outbox", testkit.Value[time.Time](t, s.url, "SELECT now()")))
		s.passOver()
		return nil
	})
	s.must(err)
	s.wantMissing(s.verify(), "lost")

	s.verify()
	s.insert("dismissed", young)
	s.must(s.records().Under(slotlock.None).RecordDismissal(t.Context(), testkit.Value[time.Time](t, s.url, "SELECT now()"), nil))
	s.wantMissing(s.verify(), "lost")

	// The slot has never sent the rows that a wider filter selects, so verification begins anew.
	s.verify()
	s.exec("INSERT INTO outbox (id, aggregate_type) VALUES ('cart', 'cart')")
	s.outboxes = strings.Replace(s.outboxes, "[order]", "[order, cart]", 1)
	s.wantMissing(s.verify(), "lost")
}

// putParked writes the entry of a parked row, without a bridge.
func (s *scene) putParked(row parking.Row) {
	s.Helper()
	row.Source, row.Name = "app", row.ID
	row.Table = cmp.Or(row.Table, "public.outbox")
	row.Key = cmp.Or(row.Key, row.ID)
	s.putEntry(row)
}

// putEntry is putParked without defaults.
func (s *scene) putEntry(row parking.Row) {
	s.Helper()
	var m event.Message
	row.Fill(&m, func(key string) string { return "$KV." + publish.ParkedBucket + "." + key }, 1<<20)
	entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
	for _, h := range m.Headers {
		entry.Header.Set(h.Name, h.Value)
	}
	_, err := s.js.PublishMsg(s.Context(), entry)
	s.must(err)
}

func TestOnlyAnEntryThatHoldsARowBackExcusesIt(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE TABLE other "+columns)
	s.outboxes = fmt.Sprintf(outboxOf, "other") + ", " + s.outboxes
	s.runBridge()
	s.insert("parked released twin stored dated discarded", young)
	s.exec("INSERT INTO other (id) VALUES ('parked'), ('twin'), ('stored'), ('first')")
	s.store("app/public.other/first")
	s.store("app/public.outbox/stored")
	s.putParked(parking.Row{ID: "twin", Table: "public.other", State: parking.Parked})
	s.putParked(parking.Row{ID: "dated", Key: "dated@1", State: parking.Waiting})
	s.putParked(parking.Row{ID: "discarded", State: parking.Discarded})
	s.putParked(parking.Row{ID: "parked", State: parking.Parked})
	s.putParked(parking.Row{ID: "released", State: parking.Released})
	s.wantMissing(s.verify(), "released twin")
	other, err := s.records().ReadVerified(t.Context(), "public.other")
	s.must(err)
	s.wantMissing(other, "parked stored")

	s.putParked(parking.Row{ID: "redelivered", State: parking.Parked, Run: "monday"})
	isParked, err := s.records().ParkedRows(t.Context())
	s.must(err)
	for id, want := range map[string]bool{"parked": true, "released": false, "redelivered": false} {
		if got := isParked("public.outbox", id); got != want {
			t.Errorf("a comparison excuses row %s: %v", id, got)
		}
	}
}

func TestVerificationReportsADeletedMessageUnlessALimitExplainsIt(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.verify()
	storeAndDelete := func(id string) {
		s.insert("before-"+id+" "+id, young)
		s.store("app/public.outbox/before-" + id)
		s.store("app/public.outbox/" + id)
		s.must(s.stream().DeleteMsg(t.Context(), s.stream().CachedInfo().State.LastSeq))
	}

	storeAndDelete("deleted")
	s.wantMissing(s.verify(), "deleted")

	config := s.stream().CachedInfo().Config
	config.MaxMsgsPerSubject = 100
	_, err := s.js.UpdateStream(t.Context(), config)
	s.must(err)
	storeAndDelete("superseded")
	s.wantMissing(s.verify(), "deleted")
}
