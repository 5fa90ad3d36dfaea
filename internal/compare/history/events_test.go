package history

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// stored is a message of timeline 3. Without a commit, it has no position.
type stored struct {
	id     string
	commit decoder.LSN
}

// streamOf creates a stream that begins at a sequence.
func streamOf(t *testing.T, conn *publish.Conn, name string, first uint64, messages ...stored) *publish.Stream {
	_, err := conn.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, FirstSeq: first})
	must(t, err)
	for _, m := range messages {
		header := nats.Header{event.HeaderMsgID: {m.id}, event.HeaderAggregateType: {"order"}, event.HeaderAggregateID: {"a"}}
		if m.commit != 0 {
			header.Set(event.HeaderPosition, "app/"+pos(3, m.commit).String())
		}
		_, err := conn.JetStream().PublishMsg(t.Context(), &nats.Msg{Subject: name, Header: header})
		must(t, err)
	}

	st, err := conn.OpenStream(t.Context(), name, []string{name})
	must(t, err)
	return st
}

func connect(t *testing.T) *publish.Conn {
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(t, err)
	t.Cleanup(conn.Close)
	return conn
}

func TestUndoneEventsAreFoundAmongOthersInEveryStream(t *testing.T) {
	const kept, undone = 0x7000, 0x9000
	conn := connect(t)
	a := streamOf(t, conn, "A", 1, stored{"other/t/1", undone}, stored{"app/t/2", 0}, stored{"app/t/3", undone},
		stored{"app/t/4", kept}, stored{"other/t/5", undone}, stored{"app/t/6", undone})
	b := streamOf(t, conn, "B", 100_000, stored{"app/t/7", undone}, stored{"app/t/8", kept})

	events, err := promoted(t).LackedEvents(t.Context(), "app", []*publish.Stream{a, {Name: publish.ParkedStream}, b})
	must(t, err)
	var got []string
	for _, e := range events {
		got = append(got, fmt.Sprint(e.Stream, e.Seq))
	}
	if want := []string{"A3", "A6", "B100000"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
