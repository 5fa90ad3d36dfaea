package accept

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The slot sends a transaction again whose commit record begins exactly at its position.
func TestTheStreamIsSearchedFromTheTransactionAtTheSlot(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	a := ofOneOutbox()
	a.source.Config.Source.Name = "app"
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(err)
	defer conn.Close()
	stream, err := conn.EnsureStream(t.Context(), publish.StreamConfig{Name: "S", Create: true}, []string{"s"}, false)
	must(err)
	for _, commit := range []decoder.LSN{99, 100, 101} {
		_, err := conn.JetStream().PublishMsg(t.Context(), &nats.Msg{Subject: "s", Header: nats.Header{
			event.HeaderMsgID:    {fmt.Sprint("app/public.outbox/", uint64(commit))},
			event.HeaderPosition: {"app/" + event.Position{Timeline: 1, Commit: commit}.String()},
		}})
		must(err)
	}
	var found history.Stream
	if must(a.checkStream(t.Context(), stream, nil, &history.Server{Confirmed: 100}, &found)); found.Before != 1 {
		t.Errorf("the search begins after message %d", found.Before)
	}
}
