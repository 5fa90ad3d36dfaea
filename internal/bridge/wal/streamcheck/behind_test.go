package streamcheck_test

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// A checkpoint confirms three messages while its mark is at the first. The bridge is killed, and the stream loses the third.
func TestAStartNoticesALossAfterTheMarkOfTheCheckpoint(t *testing.T) {
	t.Run("the newest message is stored", func(t *testing.T) { checkLossAfterMark(t, jetstream.LimitsPolicy) })
	t.Run("a work queue has removed it", func(t *testing.T) { checkLossAfterMark(t, jetstream.WorkQueuePolicy) })
}

func checkLossAfterMark(t *testing.T, retention jetstream.RetentionPolicy) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	streamWith := func(messages int) *publish.Stream {
		server := testkit.NATS(t)
		server.Stream(t, jetstream.StreamConfig{Name: "OUT", Subjects: []string{"out"}, Retention: retention})
		for n := range messages {
			_, err := server.JetStream(t).Publish(ctx, "out", nil, jetstream.WithMsgID(fmt.Sprint(n+1)))
			must(err)
		}
		if retention == jetstream.WorkQueuePolicy {
			queue, err := server.JetStream(t).Stream(ctx, "OUT")
			must(err)
			must(queue.DeleteMsg(ctx, uint64(messages)))
		}

		conn, err := publish.Connect(ctx, publish.Config{Name: "test", URL: server.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
		must(err)
		t.Cleanup(conn.Close)
		st, err := conn.OpenStream(ctx, "OUT", []string{"out"})
		must(err)
		return st
	}

	whole, mark := streamWith(3), publish.Mark{Seq: 1, MsgID: "1"}
	running := streamcheck.New()
	must(running.Add(ctx, whole, publish.Fingerprint{}, mark))
	newest, marks := streamcheck.Newest{whole: {Seq: 3, MsgID: "3"}}, map[string]publish.Mark{"OUT": mark}
	must(running.BeforeCheckpoint(ctx, newest, marks))
	saved := running.FingerprintsUpTo(newest, marks)["OUT"]
	if retention == jetstream.LimitsPolicy && saved != running.Fingerprints()["OUT"] {
		t.Errorf("the newest message was not read before the checkpoint: %+v", running.Fingerprints())
	}
	must(streamcheck.New().Add(ctx, whole, saved, mark))

	restored := streamWith(2)
	asRestored := restored.NewVerifier(publish.Fingerprint{})
	must(asRestored.Check(ctx, mark))
	saved.Created = asRestored.Fingerprint().Created // a restore keeps that time

	err := streamcheck.New().Add(ctx, restored, saved, mark)
	if lost, isLost := errors.AsType[*publish.LostError](err); !isLost || lost.From != 3 || lost.To != 3 {
		t.Errorf("the start reports %v", err)
	}
}
