package publish_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

// Go only compiles an example without an expected output, so this test runs it.
func TestExampleStoresItsMessageOnce(t *testing.T) {
	url := natstest.Start(t, nil).URL()
	t.Setenv("NATS_URL", url)
	Example()
	Example()

	conn, err := nats.Connect(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := conn.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if info, err := js.StreamInfo("OUTBOX"); err != nil || info.State.Msgs != 1 {
		t.Fatalf("want one message after two runs: %+v, %v", info, err)
	}
	stored, err := js.GetMsg("OUTBOX", 1)
	if err != nil || stored.Subject != "outbox.order.1001" || string(stored.Data) != `{"total": 4999}` {
		t.Fatalf("stored %+v, %v", stored, err)
	}
}
