package testkit_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAForgottenIDIsStoredAgain(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Duplicates: 300 * time.Millisecond})
	js := server.JetStream(t)

	for want := uint64(1); want <= 2; want++ {
		testkit.AwaitForgottenIDs(t, js, "S")
		ack, err := js.Publish(t.Context(), "s", nil, jetstream.WithMsgID("same"))
		if err != nil || ack.Duplicate || ack.Sequence != want {
			t.Fatalf("message %d is acknowledged with %+v, %v", want, ack, err)
		}
	}
}
