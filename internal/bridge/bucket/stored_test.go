package bucket

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// storedScene is a stream, and a session that carries out requests for the rows 1 to 6 of public.notes.
type storedScene struct {
	*testing.T
	js      jetstream.JetStream
	res     *instance.Resources
	stream  *publish.Stream
	session StoredRows
}

func newStoredScene(t *testing.T) *storedScene {
	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	s := &storedScene{T: t, js: server.JetStream(t)}
	cfg, _, err := config.Load(config.Options{Environ: []string{}, File: testkit.ConfigFile(t, `
source: {name: app}
postgres: {url: "postgres://127.0.0.1/unused"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX}]
outboxes: [{table: public.notes}, {table: public.twin}, {table: public.third}]
`, map[string]string{"NATS": server.URL()})})
	s.must(err)
	src, err := source.New(cfg, discard)
	s.must(err)
	s.res = instance.NewResources(src)
	s.res.Conn, err = src.DialNATS(t.Context(), publish.Hooks{})
	s.must(err)
	t.Cleanup(s.res.Conn.Close)
	s.stream, err = s.res.Conn.OpenStream(t.Context(), "OUTBOX", []string{"outbox.>"})
	s.must(err)
	for _, o := range src.Outboxes {
		o.Stream = s.stream
	}
	return s
}

func (s *storedScene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// store stores a message for each id, and returns the end of the stream.
func (s *storedScene) store(late string, msgIDs ...string) *parking.StreamEnd {
	s.Helper()
	for _, id := range msgIDs {
		_, err := s.js.PublishMsg(s.Context(), &nats.Msg{Subject: "outbox.note", Header: nats.Header{event.HeaderLate: {late}}}, jetstream.WithMsgID(id))
		s.must(err)
	}
	state, err := s.stream.Info(s.Context())
	s.must(err)
	return parking.EndOf(state)
}

func (s *storedScene) wantSkipped(what string, r parking.Request, want string) {
	s.Helper()
	r.Action, r.Table = parking.Publish, cmp.Or(r.Table, "public.notes")
	if r.Keys == nil {
		r.Keys = strings.Fields("1 2 3 4 5 6")
	}
	rows := []*inflight.Row{nil} // a refused row
	for _, key := range r.Keys {
		rows = append(rows, &inflight.Row{Event: event.Event{Key: []byte(key)}})
	}
	s.must(s.session.Find(s.Context(), s.res, &r))
	s.session.Skip(rows)

	var skipped []string
	for _, row := range rows[1:] {
		if row.Pub.Done {
			skipped = append(skipped, string(row.Event.Key))
		}
	}
	if !slices.Equal(skipped, strings.Fields(want)) {
		s.Errorf("%s: rows %v are skipped, want [%s]", what, skipped, want)
	}
}

func TestRepairSkipsTheRowsThatWereStoredSinceItsComparison(t *testing.T) {
	t.Parallel()
	s := newStoredScene(t)
	compared := s.store("", "app/public.notes/1") // no comparison calls it missing, so it shows whether the search begins too early
	s.store("", "app/public.notes/2", "twin/public.notes/3", "app/public.twin/4", "app/public.notes/5;replay=monday", "app/public.notes/6;left")

	s.wantSkipped("a repair", parking.Request{Compared: compared}, "2")
	s.wantSkipped("a redelivery", parking.Request{Run: "tuesday"}, "")
	s.wantSkipped("a repair by an earlier release", parking.Request{}, "1 2")
	ofFormerStream := &parking.StreamEnd{Seq: 3, StoredAt: compared.StoredAt.Add(-time.Hour)}
	s.wantSkipped("a recreated stream", parking.Request{Compared: ofFormerStream}, "1 2")
	ofFormerStream.Seq = 100
	s.wantSkipped("a recreated, shorter stream", parking.Request{Compared: ofFormerStream}, "1 2")
}

func TestLaterRequestsOfARepairSearchAgainOnlyAfterAReplay(t *testing.T) {
	t.Parallel()
	s := newStoredScene(t)
	compared := s.store(event.LateInitial, "app/public.notes/0")
	s.store(event.LateRepair, "app/public.notes/1")
	s.store("", "app/public.notes/7")
	s.wantSkipped("the first request", parking.Request{Compared: compared, Keys: []string{"1"}, More: true}, "1")
	s.wantSkipped("a request that needs no search", parking.Request{Compared: compared, More: true}, "")
	s.wantSkipped("the next command", parking.Request{Compared: &parking.StreamEnd{}}, "1")

	s.store(event.LateReplay, "app/public.notes/4")
	s.wantSkipped("the first request after a replay", parking.Request{Compared: compared, Keys: []string{"2"}, More: true}, "")
	s.wantSkipped("the second request after a replay", parking.Request{Compared: compared, Keys: []string{"3", "4"}}, "4")
}

func TestTheSearchForAnotherOutboxHidesNoStoredRow(t *testing.T) {
	t.Parallel()
	s := newStoredScene(t)
	compared := s.store("", "app/public.notes/0")
	request := func(table, keys string) parking.Request {
		return parking.Request{Table: table, Keys: strings.Fields(keys), Compared: compared, More: true}
	}
	s.store("", "app/public.twin/1", "app/public.notes/9")
	s.store(event.LateReplay, "app/public.third/4")
	s.wantSkipped("the first outbox", request("public.notes", "1"), "")

	s.store("", "app/public.twin/2")
	s.wantSkipped("rows before and after the end of that search", request("public.twin", "1 2 3"), "1 2")
	s.wantSkipped("the first request after a replay", request("public.third", "1"), "")
	s.wantSkipped("the second request after a replay", request("public.third", "4"), "4")
	s.wantSkipped("the first outbox again", request("public.notes", "9"), "9")
}
