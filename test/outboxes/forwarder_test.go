package outboxes_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEnvelopesOfWatermillsForwarderAreUnwrapped(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "watermill-forwarder")
	testkit.Exec(t, s.url, "TRUNCATE watermill_forwarder_topic")
	if out := s.draft("wal"); !strings.Contains(out, "envelopes") {
		t.Errorf("init does not name the envelopes:\n%s", out)
	}
	s.start().WaitLog(t, patience, `"msg":"streaming"`)
	testkit.Exec(t, s.url, s.insert)
	got := s.messages(2)
	for id, want := range map[string]string{
		"e1": `outbox.shop.orders m1 OrderPlaced application/json {"orderId":4711}`,
		"e2": "outbox.shop.stock m2  application/octet-stream \x08\xe8\x24\x10\x87\x27",
	} {
		m := got[id]
		if m == nil {
			t.Fatalf("row %s has no message", id)
		}
		parts := []string{m.Subject, m.Header.Get("_watermill_message_uuid"), m.Header.Get("name"), m.Header.Get(contentType), string(m.Data)}
		if have := strings.Join(parts, " "); have != want {
			t.Errorf("row %s: %q, want %q", id, have, want)
		}
	}
	s.verify(2)

	testkit.Exec(t, s.url, `INSERT INTO watermill_forwarder_topic (uuid, payload, transaction_id)
		VALUES ('e3', '{"destination_topic":"shop.orders","payload":"not base64"}', pg_current_xact_id())`)
	testkit.Eventually(t, patience, func() bool {
		_, out := testkit.Binary(t).Run(t, patience, s.call("parked", "list"))
		return strings.Contains(out, "illegal base64 data")
	}, "the row with invalid base64 is parked")
}
