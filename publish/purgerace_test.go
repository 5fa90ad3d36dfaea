package publish

import (
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A check reads the stream's state, then the fingerprint's message, and then the newest one.
func TestAPurgeBetweenTheRequestsOfACheckIsNoticed(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := Connect(ctx, Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), Hooks{})
	check(err)
	t.Cleanup(conn.Close)
	stream, err := conn.EnsureStream(ctx, StreamConfig{Name: "S", Create: true}, []string{"s"}, false)
	check(err)
	store := func(id string) Mark {
		ack, err := conn.js.Publish(ctx, "s", nil, jetstream.WithMsgID(id))
		check(err)
		return Mark{Seq: ack.Sequence, MsgID: id}
	}
	verifier := stream.NewVerifier(Fingerprint{})
	check(verifier.Check(ctx, store("first")))
	newest := store("second")
	before, err := verifier.readInfo(ctx, newest)
	check(err)

	handle, err := conn.js.Stream(ctx, "S")
	check(err)
	check(handle.Purge(ctx))
	store("after the purge")

	if err := verifier.compare(ctx, before, newest); !IsLoss(err) {
		t.Errorf("purged before the fingerprint's message is read: got %v, want a loss", err)
	}
	if err := verifier.updateFingerprint(ctx, before, newest); !IsLoss(err) {
		t.Errorf("purged before the newest message is read: got %v, want a loss", err)
	}
}
