package pipeline

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The mark is behind a message that a work queue has removed, so only the fingerprint says how far the stream must reach.
func TestEveryCheckpointNamesTheNewestMessageOfAWorkQueue(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	mark, newest := publish.Mark{Seq: 1, MsgID: "first"}, publish.Mark{Seq: 2, MsgID: "second"}

	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "OUT", Subjects: []string{"out"}, Retention: jetstream.WorkQueuePolicy})
	js := server.JetStream(t)
	for _, m := range []publish.Mark{mark, newest} {
		_, err := js.Publish(ctx, "out", nil, jetstream.WithMsgID(m.MsgID))
		must(err)
	}
	queue, err := js.Stream(ctx, "OUT")
	must(err)
	must(queue.DeleteMsg(ctx, newest.Seq))

	conn, err := publish.Connect(ctx, publish.Config{Name: "test", URL: server.URL()}, discard, publish.Hooks{})
	must(err)
	t.Cleanup(conn.Close)
	stream, err := conn.OpenStream(ctx, "OUT", []string{"out"})
	must(err)
	s := linkedSession()
	must(s.streamChecker.Add(ctx, stream, publish.Fingerprint{}, mark))
	s.Resources.Checkpoints, err = publish.OpenCheckpoints(ctx, conn, 1, jetstream.MemoryStorage)
	must(err)
	_, err = s.checkpoints().Load(ctx, "app")
	must(err)

	wantNewest := func(after string) {
		t.Helper()
		stored, err := conn.ReadCheckpoint(ctx, "app")
		must(err)
		if got := stored.Newest("OUT"); got != newest.Seq {
			t.Fatalf("after %s, the checkpoint reaches to sequence %d, want %d", after, got, newest.Seq)
		}
	}

	c := pendingCheckpoint{newest: streamcheck.Newest{stream: newest}}
	c.checkpoint.Source = "app"
	c.checkpoint.Streams = map[string]publish.Mark{"OUT": mark}
	must(s.save(ctx, &c))
	wantNewest("a save")

	s.saved = c.checkpoint
	s.recordPurge()
	wantNewest("the purge of another stream")
}
