package accept

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The server's WAL ends at 100. Rows without a position were read from their tables.
func TestOnlyUndoneRowsAndEarlierCopiesAreDiscarded(t *testing.T) {
	t.Parallel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(conn, err)
	defer conn.Close()
	must(conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...))

	kept, lacked := event.Position{Timeline: 1, Commit: 99}, event.Position{Timeline: 1, Commit: 100}
	for _, row := range []*parking.Row{
		{Name: "kept", Table: "outbox", State: parking.Parked, Position: kept},
		{Name: "initial", Table: "outbox", State: parking.Parked},
		{Name: "redelivered", Table: "outbox", State: parking.Parked, Run: "monday"},
		{Name: "released", Table: "outbox", State: parking.Released, Position: lacked},
		{Name: "undone", Table: "outbox", State: parking.Parked, Position: lacked},
		{Name: "waiting", Table: "outbox", State: parking.Waiting, Position: lacked},
		{Name: "changed", Table: "piers", State: parking.Parked, Position: kept},
		{Name: "copied", Table: "piers", State: parking.Waiting, Run: "first"},
	} {
		row.Source, row.Key = "app", row.Name
		var m event.Message
		row.Fill(&m, func(key string) string { return "$KV." + publish.ParkedBucket + "." + key }, 1<<20)
		entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
		for _, h := range m.Headers {
			entry.Header.Set(h.Name, h.Value)
		}
		must(conn.JetStream().PublishMsg(t.Context(), entry))
	}

	a := ofOneOutbox()
	a.source.Config.Source.Name = "app"
	a.conn, a.Plan = conn, &history.Plan{}
	_, srv := agreeing()
	found, err := a.findUndone(t.Context(), srv, nil)
	must(found, err)
	a.discard = found.parked
	must(nil, a.discardCopied(t.Context(), []string{"buoys", "piers"}))

	var got []string
	for _, ref := range a.discard {
		got = append(got, ref.Name)
	}
	slices.Sort(got)
	if want := []string{"copied", "undone", "waiting"}; !slices.Equal(got, want) {
		t.Errorf("discarded are %v, want %v", got, want)
	}
}
