package explain_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const piersConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
slot: {snapshot: publish}
tables: [{table: public.piers, columns: [name]}]
`

// piers is a published table without rows, and its stream.
type piers struct {
	*env.Parking
	t      *testing.T
	cfg    *config.Config
	src    *source.Source
	stream jetstream.Stream
}

func newPiers(t *testing.T) *piers {
	t.Helper()
	url, server := testkit.Postgres(t).PlainDatabase(t), testkit.NATS(t)
	testkit.Exec(t, url, "CREATE TABLE piers (id int PRIMARY KEY, name text)")
	p := &piers{Parking: env.NewParking(t, url, server), t: t, cfg: inprocess.Load(t, piersConfig, map[string]string{"PG": url, "NATS": server.URL()})}
	var err error
	if p.src, err = source.New(p.cfg, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	if p.stream, err = p.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"table.>", "geo.>", "other"}}); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *piers) explainRow() *explain.Explanation {
	p.t.Helper()
	x, err := explain.Row(p.t.Context(), p.src, "public.piers:1")
	if err != nil {
		p.t.Fatal(err)
	}
	return x
}

// store writes a message as a bridge does, and returns its stream sequence.
func (p *piers) store(action, key, run string) uint64 {
	p.t.Helper()
	m := &nats.Msg{Subject: "table.piers." + action + "." + key, Header: nats.Header{
		event.HeaderEventType: {action}, event.HeaderAggregateType: {"piers"}, event.HeaderAggregateID: {key},
	}}
	switch {
	case run == "":
		m.Header.Set(event.HeaderMsgID, fmt.Sprintf("app/public.piers/%d@1", rand.Uint64()))
	case key == "$all":
		m.Header.Set(event.HeaderMsgID, "app/public.piers/"+action+";replay="+run)
	default:
		m.Header.Set(event.HeaderMsgID, "app/public.piers/key:"+key+";replay="+run)
	}
	ack, err := p.JS.PublishMsg(p.t.Context(), m)
	if err != nil {
		p.t.Fatal(err)
	}
	return ack.Sequence
}

// storeSnapshot draws a snapshot: complete, of an area, abandoned, or partly removed. It adds the messages about key 1 to want, and the end if a
// consumer can tell from the stream that the row is gone. It returns whether the row exists then.
func (p *piers) storeSnapshot(r *rand.Rand, run string, exists bool, want *[]uint64) bool {
	kind := []string{"complete", "complete", "area", "abandoned", "no beginning", "row removed"}[r.IntN(6)]
	about := []string{"", "", "existing", "changed"}[r.IntN(4)]
	p.t.Log(run, kind, about)

	var begin uint64
	if kind != "area" {
		begin = p.store("snapshot_begin", "$all", run)
	}
	p.store("existing", "2", run)
	if _, err := p.JS.Publish(p.t.Context(), "other", nil); err != nil {
		p.t.Fatal(err)
	}
	switch about {
	case "existing":
		*want = append(*want, p.store(about, "1", run))
	case "changed":
		*want = append(*want, p.store(about, "1", ""))
	}

	switch kind {
	case "area", "abandoned":
		return exists || about != ""
	case "no beginning":
		p.remove(begin)
	case "row removed":
		p.remove(p.store("existing", "1", run+"k"))
	}
	end := p.store("snapshot_end", "$all", run)
	if exists && about == "" && kind == "complete" {
		*want = append(*want, end)
		return false
	}
	return exists || about != ""
}

func (p *piers) remove(seq uint64) {
	p.t.Helper()
	if err := p.stream.DeleteMsg(p.t.Context(), seq); err != nil {
		p.t.Fatal(err)
	}
}

func TestOnlyACompleteSnapshotEndsARow(t *testing.T) {
	t.Parallel()
	p := newPiers(t)
	bridge := inprocess.Start(t, p.cfg) // it creates the buckets, for which explain would wait
	bridge.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, p.JS, env.Stream) == 2 }, "the empty table is copied")
	if err := bridge.End(t); err != nil {
		t.Fatal(err)
	}

	for seed := range testkit.Repeats(40, 400) {
		if err := p.stream.Purge(t.Context()); err != nil {
			t.Fatal(err)
		}
		r := rand.New(rand.NewPCG(uint64(seed), 143))
		want, exists := []uint64{p.store("created", "1", "")}, true
		for step := range 1 + r.IntN(4) {
			switch r.IntN(8) {
			case 0:
				want, exists = append(want, p.store("removed", "1", "")), false
			case 1:
				if seq := p.store("truncated", "$all", ""); exists {
					want, exists = append(want, seq), false
				}
			default:
				exists = p.storeSnapshot(r, fmt.Sprint("r", seed, "s", step), exists, &want)
			}
		}

		x := p.explainRow()
		if x.State != explain.StatePublished || !strings.Contains(x.Detail, fmt.Sprintf("at sequence %d ", want[len(want)-1])) {
			t.Errorf("seed %d: %s, %s", seed, x.State, x.Detail)
		}
		var got []uint64
		for _, m := range x.Copies {
			got = append(got, m.Seq)
		}
		if !slices.Equal(got, want) || strings.Contains(x.Detail, "tidegate snapshot public.piers") != exists {
			t.Fatalf("seed %d: the messages are %v, want %v; consumers have the row: %t; %s", seed, got, want, exists, x.Detail)
		}
	}
}

func TestEachSnapshotOfARowIsAnEvent(t *testing.T) {
	t.Parallel()
	p := newPiers(t)
	testkit.Exec(t, p.URL, "INSERT INTO piers VALUES (1, 'East')")
	bridge := inprocess.Start(t, p.cfg)
	awaitMessages := func(n uint64) {
		bridge.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, p.JS, env.Stream) == n }, fmt.Sprint(n, " messages are stored"))
	}
	snapshot := func() {
		bridge.Eventually(t, time.Minute, func() bool { return len(p.explainRow().Notes) == 0 }, "the last snapshot has ended")
		if _, err := parking.AskCopy(t.Context(), p.Operator(), "app", "public.piers", nil); err != nil {
			t.Fatal(err)
		}
	}

	awaitMessages(3)
	testkit.Exec(t, p.URL, "UPDATE piers SET name = 'West'")
	awaitMessages(4)
	snapshot()
	awaitMessages(7)
	testkit.Exec(t, p.URL, "UPDATE piers SET name = repeat('x', 2000)")
	awaitMessages(8)
	limited := p.stream.CachedInfo().Config
	limited.MaxMsgSize = 1500
	if _, err := p.JS.UpdateStream(t.Context(), limited); err != nil {
		t.Fatal(err)
	}
	snapshot()
	bridge.Eventually(t, time.Minute, func() bool { return len(p.RowsIn(parking.Parked)) == 1 }, "the row of the third snapshot is parked")

	h, err := explain.Aggregate(t.Context(), p.src, "piers/1", explain.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	var events []string
	ids := map[string]bool{}
	for _, e := range h.Events {
		text := e.Type + " " + e.State
		for _, m := range e.Copies {
			text += fmt.Sprint(" ", m.Seq)
		}
		events, ids[e.MsgID] = append(events, text), true
	}
	const want = "existing published 2, changed published 4, existing published 6, changed published 8, existing parked"
	if got := strings.Join(events, ", "); got != want || len(ids) != len(events) {
		t.Errorf("got %s with the ids %v, want %s", got, ids, want)
	}
}
