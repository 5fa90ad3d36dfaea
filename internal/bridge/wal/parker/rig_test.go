package parker

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// rig is a Parker with a real bucket, in a session that does not run. The test takes the place of the loop, so it decides the order of
// events.
type rig struct {
	*Parker
	t             *testing.T
	outbox, piers *source.Outbox
	// published holds the ids of the rows that were sent to their stream. They get no acknowledgement.
	published []string
	// jobs counts the background jobs that were started. None of them runs.
	jobs int

	nc      *nats.Conn
	acks    *nats.Subscription
	unacked int
}

var rigs atomic.Int64

// newRig returns a rig for a new source, with the outbox public.outbox and the published table public.piers.
func newRig(t *testing.T, url string, server *testkit.NATSServer) *rig {
	text := fmt.Sprintf(`{source: {name: app%d}, postgres: {url: %q}, nats: {url: %q}, publish: {max_row: 4KiB}, streams: [{name: OUTBOX}],
		outboxes: [{table: public.outbox}], tables: [{table: public.piers, columns: [name]}]}`, rigs.Add(1), url, server.URL())
	g := &rig{t: t, nc: server.Connect(t)}
	cfg, _, err := config.Load(config.Options{File: "test", Text: text, Environ: []string{}})
	g.must(err)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	g.must(err)
	g.outbox, g.piers = src.Outboxes[0], src.Tables[0]

	res := instance.NewResources(src)
	g.must(res.DialNATS(t.Context()))
	t.Cleanup(res.Conn.Close)
	_, err = res.EnsureStreams(t.Context(), slotlock.None, nil)
	g.must(err)
	g.beginSession(res, pipeline.ModeResume)
	return g
}

func (g *rig) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *rig) beginSession(res *instance.Resources, mode pipeline.StartMode) {
	session := pipeline.NewSession(res, pipeline.Options{Mode: mode, Created: &slot.Created{}, Parker: func(s *pipeline.Session) pipeline.Parker {
		g.Parker = newParker(s)
		return g.Parker
	}})
	inbox := nats.NewInbox()
	acks, err := g.nc.SubscribeSync(inbox + ".>")
	g.must(err)
	g.acks = acks
	session.Publisher = ordered.New(g, inbox, ordered.Options{Single: true, AckTimeout: time.Hour})
	session.Spawn = func(func(context.Context)) { g.jobs++ }
}

// restart begins another session, which loads the bucket.
func (g *rig) restart(mode pipeline.StartMode) {
	g.beginSession(g.res, mode)
	g.must(g.Load(g.t.Context()))
	g.settle()
}

// PublishMsg implements ordered.Sender.
func (g *rig) PublishMsg(m *nats.Msg) error {
	if id, isEvent := strings.CutPrefix(m.Subject, "event."); isEvent {
		g.published = append(g.published, id)
		return nil
	}
	g.unacked++
	return g.nc.PublishMsg(m)
}

// settle sends what is due, until the bucket has acknowledged every write.
func (g *rig) settle() {
	g.t.Helper()
	for {
		g.must(g.session.Publisher.Tick(time.Now()))
		if g.unacked == 0 {
			return
		}
		ack, err := g.acks.NextMsg(time.Minute)
		g.must(err)
		g.unacked--
		stored, err := g.session.Publisher.Ack(ack, time.Now())
		g.must(err)
		for _, pub := range stored {
			r := inflight.Of(pub)
			if r.Stored != nil {
				r.Stored(pub.Seq, time.Now())
			}
			g.session.FinishRow(r)
		}
	}
}

// row returns row n of an aggregate. why is the reason for which it cannot be published, or nil.
func (g *rig) row(o *source.Outbox, aggregate string, n int, why error) *inflight.Row {
	id := strconv.Itoa(n)
	binding := g.piers.Binding // the values play no part, so any binding will do
	nulls := slices.Repeat(decoder.Tuple{{Kind: decoder.ValueNull}}, len(binding.Columns()))
	r := g.res.Pool.Row(inflight.Record{Outbox: o, Binding: binding, Values: nulls})
	r.Unpublishable = why
	r.Event.ID, r.Event.Key, r.Event.AggregateID = []byte(id), []byte(id), []byte(aggregate)
	r.Pub.Position, r.Pub.OutOfOrder = positionOf(n), true
	r.Pub.Stream, r.Pub.Aggregate = o.Stream, []byte(aggregate)
	r.Pub.Msg = event.Message{Subject: "event." + id, ID: id}
	return r
}

func positionOf(n int) event.Position { return event.Position{Timeline: 1, Commit: decoder.LSN(n)} }

// take passes rows to the Parker, and waits for its writes.
func (g *rig) take(rows ...*inflight.Row) {
	for _, r := range rows {
		g.TakeOutOfOrder(r, time.Now())
	}
	g.settle()
}

func (g *rig) kept(n int) *parkedRow { return g.rows[positionOf(n).String()] }

// ask begins a request about row n, and returns its revision.
func (g *rig) ask(action parking.Action, n int) uint64 {
	g.after++
	request := &parking.Request{Action: action, Rows: []parking.Ref{g.kept(n).Ref()}}
	g.begin(&parking.Received{Revision: g.after, Request: request}, time.Now())
	g.settle()
	return g.after
}

// answerTo returns the answer that the bucket has to a request.
func (g *rig) answerTo(revision uint64) parking.Answer {
	g.settle()
	answer, _, err := parking.ReadAnswer(g.t.Context(), g.res.Conn, g.res.Config.Source.Name, revision)
	g.must(err)
	return answer
}

// reread returns r as release would pass it on, after it has read r from the bucket.
func (g *rig) reread(r *inflight.Row) *inflight.Row {
	kept := g.rows[r.Pub.Position.String()]
	kept.stateWrite = g.session.ReserveBucketWrite([]byte(kept.Name))
	r.Owner, r.Parked = kept, true
	return r
}

// want checks the rows in the bucket, and the ids of those that were published.
func (g *rig) want(inBucket, published string) {
	g.t.Helper()
	g.settle()
	rows, err := parking.List(g.t.Context(), g.res.Conn, g.res.Config.Source.Name)
	g.must(err)
	var states []string
	for _, r := range rows {
		states = append(states, string(r.State)+" "+r.ID)
	}
	if got := strings.Join(states, ", "); got != inBucket {
		g.t.Errorf("the bucket has %q, want %q", got, inBucket)
	}
	if got := strings.Join(g.published, " "); got != published {
		g.t.Errorf("published %q, want %q", got, published)
	}
}
