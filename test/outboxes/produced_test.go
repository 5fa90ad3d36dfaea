package outboxes_test

import (
	"bytes"
	"fmt"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/outbox"
)

// The table is that of "Binary payloads" in docs/producers.md. The events are written before and after the first start.
func TestBinaryPayloadsAndOwnCloudEventsHeadersArriveUnchanged(t *testing.T) {
	const protobuf = "application/protobuf"
	everyByte := make([]byte, 256)
	for i := range everyByte {
		everyByte[i] = byte(i)
	}
	own := map[string]string{contentType: protobuf, "ce-id": "e1", "ce-type": "order.paid"}
	cases := []struct {
		payload           any
		headers           map[string]string
		body              []byte
		contentType, null string
	}{
		{everyByte, own, everyByte, protobuf, ""},
		{[]byte{}, own, nil, protobuf, ""},
		{[]byte(nil), own, nil, protobuf, ""},
		{nil, own, nil, protobuf, "1"},
		{[]byte(`\x00`), nil, []byte(`\x00`), "application/octet-stream", ""},
		{map[string]int{"total": 1}, nil, []byte(`{"total":1}`), "application/json", ""},
	}
	id := func(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newEmptySystem(t)
			testkit.Exec(t, s.url, regexp.MustCompile(`(?s)CREATE TABLE binary_outbox.*?\);\n`).FindString(read(t, "../../docs/producers.md")))
			write := func(first int) {
				var events []outbox.Event
				for i, c := range cases {
					events = append(events, outbox.Event{ID: id(first + i), AggregateType: "order", AggregateID: "1", Type: "e", Payload: c.payload, Headers: c.headers})
				}
				err := pgx.BeginFunc(t.Context(), testkit.Connect(t, s.url), func(tx pgx.Tx) error {
					return outbox.Outbox{Table: "binary_outbox", Binary: true}.Write(t.Context(), tx, events...)
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			write(0)
			s.draft(kind)
			s.grant()
			bridge := s.start()
			s.messages(len(cases))
			write(len(cases))
			stored := s.messages(2 * len(cases))
			for n := range 2 * len(cases) {
				c, m := cases[n%len(cases)], stored[id(n)]
				if !bytes.Equal(m.Data, c.body) {
					t.Errorf("event %d: body %q, want %q", n, m.Data, c.body)
				}
				for name, want := range map[string]string{contentType: c.contentType, "Tidegate-Null": c.null, "ce-id": c.headers["ce-id"], "ce-type": c.headers["ce-type"]} {
					if got := m.Header.Get(name); got != want {
						t.Errorf("event %d: %s is %q, want %q", n, name, got, want)
					}
				}
			}
			s.verify(2 * len(cases))
			s.stop(bridge)
		})
	}
}
