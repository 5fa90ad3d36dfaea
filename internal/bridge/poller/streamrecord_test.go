package poller

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Without the newer stream record, a start after the limit was lifted would take the removal for a purge.
func TestStreamRecordIsSavedOnceMoreAfterItsMessageWasRemoved(t *testing.T) {
	at := func(first, seq uint64) *streamRecord {
		return &streamRecord{Mark: publish.Mark{Seq: 10, MsgID: "a"}, Fingerprint: publish.Fingerprint{First: first, Seq: seq}}
	}
	for _, tc := range []struct {
		name        string
		own, stored *streamRecord
		want        bool
	}{
		{"older messages removed", at(10, 10), at(1, 10), false},
		{"newer fingerprint", at(1, 10), at(1, 9), true},
		{"removed", at(11, 10), at(1, 10), true},
		{"removed before its fingerprint was taken", at(11, 0), at(1, 9), true},
		{"removal already saved", at(12, 10), at(11, 10), false},
		{"removal saved by another instance", at(1, 10), at(11, 0), false},
	} {
		if got := tc.own.isAheadOf(tc.stored); got != tc.want {
			t.Errorf("%s: got %t", tc.name, got)
		}
	}
}

func TestACheckNoticesAPurgeDuringTheFirstBatchAndSavesItsRecord(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := publish.Connect(ctx, publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	check(err)
	t.Cleanup(conn.Close)
	stream, err := conn.EnsureStream(ctx, publish.StreamConfig{Name: "S", Create: true}, []string{"s"}, false)
	check(err)
	_, err = conn.EnsureParkedBucket(ctx, 1, false)
	check(err)
	handle, err := conn.JetStream().Stream(ctx, "S")
	check(err)
	store := func(id string) publish.Mark {
		ack, err := conn.JetStream().Publish(ctx, "s", nil, jetstream.WithMsgID(id))
		check(err)
		return publish.Mark{Seq: ack.Sequence, MsgID: id}
	}
	w := &watchedStream{conn: conn, key: streamKey("app", "OUTBOX")}
	check(w.check(ctx, stream, true))

	store("of another writer")
	check(handle.Purge(ctx))
	check(w.check(ctx, stream, false))

	store("first")
	check(handle.Purge(ctx))
	w.acknowledged(store("second"))
	if err := w.check(ctx, stream, false); !publish.IsLoss(err) {
		t.Errorf("got %v, want a loss", err)
	}

	// An operator accepts a purge before this instance has noticed it.
	w = &watchedStream{conn: conn, key: streamKey("app", "ACCEPTED")}
	purged := store("purged")
	stream.Acknowledged(purged, time.Now())
	check(handle.Purge(ctx))
	_, err = w.key.Write(ctx, slotlock.None, conn, streamRecord{AcceptedAt: time.Now(), LostUpTo: purged.Seq}, w.version)
	check(err)
	check(w.check(ctx, stream, true))
	w.acknowledged(store("after the acceptance"))
	check(w.check(ctx, stream, false))

	// A batch fails for another reason, after its message was purged.
	check(handle.Purge(ctx))
	p := &sender{res: &instance.Resources{Link: liveness.NewLink()}, streams: &Streams{byName: map[string]*watchedStream{"S": w}}}
	failed := &batch{table: &table{Outbox: &source.Outbox{Stream: stream, StreamName: "S"}}}
	if err := p.lossOr(ctx, failed, errUnknownOutcome); !publish.IsLoss(err) {
		t.Errorf("the batch ends with %v, want a loss", err)
	}

	// A killed poller saves nothing more, so each check has to.
	w = &watchedStream{conn: conn, key: streamKey("app", "OTHER")}
	mark := store("third")
	w.acknowledged(mark)
	check(w.check(ctx, stream, false))
	next := &watchedStream{conn: conn, key: streamKey("app", "OTHER")}
	if check(next.read(ctx)); next.stored.Mark != mark {
		t.Errorf("the stream record has %+v, want %+v", next.stored.Mark, mark)
	}

	// After NATS was restored, another instance may have written a later record. Only this process knows of the loss.
	next.acknowledged(store("fourth"))
	check(next.check(ctx, stream, false))
	check(w.read(ctx))
	cfg := &config.Config{Source: config.Source{Name: "app"}}
	r := &instance.Resources{Config: cfg, Source: &source.Source{Config: cfg}, Conn: conn, Link: liveness.NewLink()}
	r.Link.Back()
	(&Streams{byName: map[string]*watchedStream{"S": w}}).Save(ctx, r, &publish.LostError{Stream: "S"})
	if check(next.read(ctx)); next.stored.Mark != mark || !next.stored.Disputed {
		t.Errorf("after a loss, the stream record is %+v", next.stored)
	}
}
