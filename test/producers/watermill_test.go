package producers_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

type watermillMessage struct {
	UUID     string
	Metadata map[string]string
	Payload  []byte
}

// publishWithWatermill writes messages to the topic orders, in one transaction.
func publishWithWatermill(t *testing.T, url string, messages []watermillMessage) {
	t.Helper()
	list, err := json.Marshal(messages)
	must(t, err)
	if out, err := exec.CommandContext(t.Context(), "go", "-C", "watermill", "run", ".", url, "orders", string(list)).CombinedOutput(); err != nil {
		t.Fatalf("run Watermill: %v: %s", err, out)
	}
}

// Half of the messages are older than the slot. Watermill marks no rows, so its table is not polled.
func TestMessagesOfWatermillArriveAsTheyWerePublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	sent := make([]watermillMessage, 24)
	for i := range sent {
		sent[i] = watermillMessage{
			UUID:     fmt.Sprintf("c1f0a6de-5b0e-4c57-9d11-%012d", len(sent)-i),
			Metadata: map[string]string{"name": "OrderPlaced", "correlation_id": fmt.Sprint("c-", i)},
			Payload:  fmt.Appendf(nil, `{"orderId":%d,  "city": "Zürich"}`, 4711+i%3),
		}
	}
	sent[1].Metadata, sent[20].Metadata = nil, map[string]string{}
	url := testkit.Postgres(t).PlainDatabase(t)
	publishWithWatermill(t, url, sent[:12])
	s := initialize(t, url, "wal")
	s.env["TIDEGATE_SLOT_SNAPSHOT"] = "publish"
	s.command("doctor")
	bridge := s.run()
	s.awaitStored(12)
	publishWithWatermill(t, url, sent[12:])
	s.awaitStored(len(sent))
	s.command("verify", "--all")
	env.Stop(t, bridge)

	if n := s.stored(); n != len(sent) {
		t.Errorf("%d messages are stored, want %d", n, len(sent))
	}
	for i, want := range sent {
		m, err := s.stream().GetMsg(t.Context(), uint64(i+1))
		must(t, err)
		same := m.Subject == "outbox.orders" && bytes.Equal(m.Data, want.Payload) && strings.Contains(m.Header.Get(event.HeaderMsgID), want.UUID)
		for name, value := range want.Metadata {
			same = same && m.Header.Get(name) == value
		}
		if !same {
			t.Errorf("message %d is %s %v %s, want %s", i+1, m.Subject, m.Header, m.Data, want)
		}
	}
}
