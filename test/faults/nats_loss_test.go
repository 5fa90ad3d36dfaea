package faults_test

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// lossFaults are faults in which JetStream loses acknowledged messages. Only an operator can resolve that: the bridge must report
// the loss and its extent, and continue after tidegate accept.
func lossFaults() []fault {
	purge := func(tr *testRun, s jetstream.Stream) {
		if err := s.Purge(tr.Context()); err != nil {
			tr.Fatal(err)
		}
	}
	ahead := &loss{lose: purge}
	loss := func(name, description string, lose func(*testRun, jetstream.Stream)) fault {
		l := &loss{lose: lose}
		return fault{
			name: name + ": exit 6", description: description + "; the bridge names the lost range, and continues after `tidegate accept`",
			republishes: true, inject: l.inject, compare: l.compare, afterwards: restoreAsAdvised,
		}
	}
	return []fault{
		loss("stream deleted", "the stream is deleted", (*testRun).deleteStream),
		loss("stream recreated empty", "the stream is deleted and made again", func(tr *testRun, s jetstream.Stream) {
			tr.deleteStream(s)
			if _, err := tr.JS.CreateStream(tr.Context(), s.CachedInfo().Config); err != nil {
				tr.Fatal(err)
			}
		}),
		loss("stream purged", "all messages of the stream are purged", purge),
		{
			name:        "stream purged, checkpoint ahead of the slot: exit 6",
			description: "stored rows are not confirmed yet when the bridge is killed and the stream purged; after `tidegate accept`, they are stored again",
			short:       1, except: map[env.Mode]string{env.Mark: "needs a slot", env.Delete: "needs a slot"},
			inject: ahead.purgeAhead, compare: ahead.compare, afterwards: restoreAsAdvised,
		},
	}
}

func (tr *testRun) deleteStream(s jetstream.Stream) {
	tr.Helper()
	tr.RecordLost(s.CachedInfo().State.LastSeq)
	if err := tr.JS.DeleteStream(tr.Context(), env.Stream); err != nil {
		tr.Fatal(err)
	}
}

// loss is one way to lose messages, with the messages that were lost.
type loss struct {
	lose func(*testRun, jetstream.Stream)
	lost []audit.Message
}

var lostRange = regexp.MustCompile(`messages at sequences [1-9]\d* to [1-9]\d* may be lost`)

func (l *loss) inject(tr *testRun) {
	tr.AwaitConfirmed(tr, patience)
	tr.bridge.Signal(tr, syscall.SIGSTOP) // so that the lost messages are known exactly
	testkit.Eventually(tr, patience, func() bool {
		before, _ := tr.Stored()
		tr.wait(250 * time.Millisecond)
		after, ok := tr.Stored()
		return ok && after == before
	}, "the messages in flight are stored")
	l.lost = append(l.lost, tr.messages()...)
	stream, err := tr.JS.Stream(tr.Context(), env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	l.lose(tr, stream)
	began := time.Now()
	tr.bridge.Signal(tr, syscall.SIGCONT)
	code := tr.bridge.Wait(tr, patience)
	took := time.Since(began)
	if code != exitNATS || !lostRange.MatchString(tr.bridge.Log()) {
		tr.Errorf("round %d: the bridge ended with %d after %s", tr.round, code, took)
	}
	tr.Logf("round %d: exit %d after %s: %s", tr.round, code, took.Round(time.Millisecond), lostRange.FindString(tr.bridge.Log()))
	tr.waitOutage()
	tr.accept()
}

// purgeAhead loses messages whose rows PostgreSQL can still send.
func (l *loss) purgeAhead(tr *testRun) {
	open := testkit.Connect(tr, tr.URL)
	if _, err := open.Exec(tr.Context(), "BEGIN; ALTER PUBLICATION tidegate SET (publish = 'insert')"); err != nil {
		tr.Fatal(err)
	}
	confirmed := tr.confirmedLSN()
	testkit.Eventually(tr, patience, func() bool {
		before := confirmed
		confirmed = tr.confirmedLSN()
		return confirmed == before && tr.awaitCheckpoint(tr.walEnd())
	}, "the checkpoint is ahead of the slot")
	tr.AwaitStored(tr, 50)
	tr.bridge.Kill(tr)
	confirmed = tr.confirmedLSN()
	again := 0
	for _, m := range tr.messages() {
		if tr.commitOf(m) < confirmed {
			l.lost = append(l.lost, m)
		} else {
			again++
		}
	}
	if again < 50 {
		tr.Errorf("round %d: PostgreSQL has only %d of the stored rows: the test proved nothing", tr.round, again)
	}
	tr.Logf("round %d: PostgreSQL will not send %d rows again, and will send %d", tr.round, len(l.lost), again)
	stream, err := tr.JS.Stream(tr.Context(), env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	l.lose(tr, stream)
	if _, err := open.Exec(tr.Context(), "ROLLBACK"); err != nil {
		tr.Fatal(err)
	}
	tr.bridge = tr.Launch(tr)
	if code := tr.bridge.Wait(tr, patience); code != exitNATS {
		tr.Errorf("round %d: the bridge ended with %d", tr.round, code)
	}
	tr.accept()
}

// accept follows the error of the bridge to a plan, accepts the loss instead, and starts the bridge.
func (tr *testRun) accept() {
	tr.Helper()
	tr.followToPlan(tr.bridge)
	accepted := tr.Program.Start(tr, testkit.Call{Args: []string{"accept", "--yes"}, Config: tr.Config})
	if code := accepted.Wait(tr, patience); code != 0 {
		tr.Fatalf("accept ended with %d: %s", code, accepted.Log())
	}
	tr.afterAccept = adviceOf(accepted.Log())
	tr.bridge = tr.Launch(tr)
}

func (tr *testRun) confirmedLSN() decoder.LSN {
	tr.Helper()
	return tr.lsn(testkit.Value[string](tr, tr.URL, "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = 'tidegate'"))
}

func (tr *testRun) walEnd() decoder.LSN {
	tr.Helper()
	return tr.lsn(testkit.Value[string](tr, tr.URL, "SELECT pg_current_wal_insert_lsn()::text"))
}

func (tr *testRun) lsn(text string) decoder.LSN {
	tr.Helper()
	lsn, err := decoder.ParseLSN(text)
	if err != nil {
		tr.Fatal(err)
	}
	return lsn
}

// awaitCheckpoint waits until the checkpoint covers an LSN.
func (tr *testRun) awaitCheckpoint(committed decoder.LSN) bool {
	tr.Helper()
	kv, err := tr.JS.KeyValue(tr.Context(), publish.Bucket)
	if err != nil {
		tr.Fatal(err)
	}
	covers := func() bool {
		entry, err := kv.Get(tr.Context(), env.Source)
		if err != nil {
			tr.Fatal(err)
		}
		var cp struct{ W string }
		if err := json.Unmarshal(entry.Value(), &cp); err != nil {
			tr.Fatal(err)
		}
		w, err := event.ParsePosition(cp.W)
		return err == nil && w.Commit >= committed
	}
	testkit.Eventually(tr, patience, covers, "the checkpoint covers %s", committed)
	return true
}

// commitOf returns the LSN at which a message's row was committed.
func (tr *testRun) commitOf(m audit.Message) decoder.LSN {
	tr.Helper()
	p, err := event.ParsePosition(m.Position[strings.LastIndexByte(m.Position, '/')+1:])
	if err != nil {
		tr.Fatal(err)
	}
	return p.Commit
}

const exitNATS = 6

// compare counts lost messages as stored, unless they were stored again.
func (l *loss) compare(tr *testRun) *audit.Report {
	ledger := tr.Ledger(tr)
	present := map[string]bool{}
	now := tr.messages()
	for _, m := range now {
		present[m.ID] = true
	}
	for i, m := range l.lost {
		if !present[m.ID] {
			present[m.ID] = true // a later round may have lost it once more
			m.Sequence = uint64(i + 1)
			ledger.Store(m)
		}
	}
	for _, m := range now {
		ledger.Store(m)
	}
	report := ledger.Report()
	return &report
}

// messages returns all messages of the stream.
func (tr *testRun) messages() []audit.Message {
	tr.Helper()
	ctx, cancel := context.WithTimeout(tr.Context(), testkit.Patience(time.Minute))
	defer cancel()
	messages, err := audit.Messages(ctx, tr.JS, env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	return messages
}
