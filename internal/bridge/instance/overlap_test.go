package instance

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestOnlyRowsThatTheFormerDatabaseHasPublishedAreSkipped(t *testing.T) {
	const uuid, noUUID = "0198a3c2-7b1e-7000-8000-000000000001", "an-id-that-is-just-as-long-as-a-uuid"
	server := testkit.NATS(t)
	js := server.JetStream(t)
	res := twoStreams(t, server.URL())
	conn, err := res.Source.DialNATS(t.Context(), publish.Hooks{})
	noError(t, err)
	defer conn.Close()
	for _, o := range res.Source.Outboxes {
		subjects := []string{strings.ToLower(o.StreamName) + ".>"}
		server.Stream(t, jetstream.StreamConfig{Name: o.StreamName, Subjects: subjects})
		o.Stream, err = conn.OpenStream(t.Context(), o.StreamName, subjects)
		noError(t, err)
	}

	a, b := res.Source.Outboxes[0], res.Source.Outboxes[1]
	for o, rows := range map[*source.Outbox][]string{
		a: {"1 order x 1", uuid + " order x 1", noUUID + " order x 1", "2 order x 1", "3 order x 1"},
		b: {"4 order x 1"},
	} {
		for _, text := range rows {
			r := outboxRow(t, o, 500, text)
			prepare(t, newPreparer(res), r)
			_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: r.Pub.Msg.Subject, Header: headerOf(&r.Pub.Msg), Data: r.Pub.Msg.Body})
			noError(t, err)
		}
	}

	p := newPreparer(res)
	p.SkipOverlap(100, map[string]uint64{"A": 4, "B": 1}, res.Log)
	wantAt := func(seq uint64, r *inflight.Row, what string) {
		t.Helper()
		prepare(t, p, r)
		if r.Pub.Done != (seq > 0) || r.Pub.Seq != seq || r.Unpublishable != nil {
			t.Errorf("%s: skipped %t at %d, want %d: %v", what, r.Pub.Done, r.Pub.Seq, seq, r.Unpublishable)
		}
	}
	wantAt(1, outboxRow(t, a, 99, "1 order x 1"), "the same row")
	wantAt(1, outboxRow(t, b, 99, "4 order x 1"), "the same row of another stream")
	wantAt(2, outboxRow(t, a, 99, uuid+" order x 2"), "the same uuid")
	wantAt(0, outboxRow(t, a, 99, uuid+" order y 1"), "that uuid in another aggregate")
	wantAt(0, outboxRow(t, a, 99, "1 order x 2"), "a reused number")
	wantAt(0, outboxRow(t, a, 99, noUUID+" order x 2"), "a reused text")
	wantAt(0, outboxRow(t, a, 99, "3 order x 1"), "a row like one of the present database")

	requested := outboxRow(t, a, 99, "1 order x 1")
	requested.Pub.OutOfOrder = true
	wantAt(0, requested, "a requested row")

	stream, err := js.Stream(t.Context(), "A")
	noError(t, err)
	noError(t, stream.DeleteMsg(t.Context(), 4))
	wantAt(0, outboxRow(t, a, 99, "2 order x 2"), "the number of a removed message")
	wantAt(0, outboxRow(t, a, 100, "1 order x 1"), "a later commit")

	p.Builder.MaxPayload, p.Builder.ReadLimits = 10, nil
	wantAt(1, outboxRow(t, a, 99, "1 order x 1"), "the same row under a lower limit")
}
