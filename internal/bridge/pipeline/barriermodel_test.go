package pipeline

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
	"github.com/tidegate-cdc/tidegate/slot"
)

var barrierSeeds = flag.Uint64("barrier.seeds", 5, "how many histories the model of markers tries")

// barrierModel runs the real transformer, barrier, publisher and parker against a NATS server, in one goroutine and with its own clock.
// It chooses the order of messages and background jobs, and the faults.
type barrierModel struct {
	*Session
	t         *testing.T
	random    *rand.Rand
	now       time.Time
	finishing bool

	history []*modelChange
	byID    map[string]*modelChange
	next    int // in history
	wire    []*nats.Msg
	jobs    []func(context.Context)
}

type modelChange struct {
	changes.Change
	origin            inflight.Origin
	table             *source.Outbox
	invalid, refused  bool // by the builder, by the stream
	stored, discarded bool
	copied            bool // it has no position and was passed on, so a kill may drop it
}

// RunBarrierModel checks that each change is stored once or discarded, and never after a later marker or a later change of its key.
func RunBarrierModel(t *testing.T, parker func(*Session) Parker) {
	url := testkit.NATS(t).URL()
	seeds := []uint64{25, 95, 104} // a row leaves the table's queue before an earlier one of its key
	for n := range *barrierSeeds {
		seeds = append(seeds, 1000+n)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &barrierModel{t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.Now(), byID: map[string]*modelChange{}}
			m.connect(url, parker)
			m.writeHistory()
			for range 500 {
				m.step()
				m.fault()
			}
			if m.Resources.Config.Park.MaxRows > len(m.history) { // the other table needs no operator
				m.finish(m.Resources.Tables[1:], func() {})
			}
			m.finish(m.Resources.Tables, m.operate)
		})
	}
}

func (m *barrierModel) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *barrierModel) connect(url string, parker func(*Session) Parker) {
	ctx, log := m.t.Context(), slog.New(slog.DiscardHandler)
	cfg, _, err := config.Load(config.Options{Environ: []string{}, File: testkit.ConfigFile(m.t, `
source: {name: app}
postgres: {url: "postgres://127.0.0.1:1/unused"}
slot: {name: unused}
nats: {url: "{{.NATS}}"}
streams: [{name: S}]
tables: [{table: public.faulty, columns: [id], geometry: none}, {table: public.sound, columns: [id], geometry: none}]
`, map[string]string{"NATS": url})})
	m.must(err)
	cfg.Park.MaxRows = []int{5, 1000}[m.random.IntN(2)]
	src, err := source.New(cfg, log)
	m.must(err)
	b := instance.NewResources(src)
	b.Conn, err = src.DialNATS(ctx, publish.Hooks{})
	m.must(err)
	b.Link.Back()
	js := b.Conn.JetStream()
	m.t.Cleanup(func() {
		defer b.Close()
		m.must(errors.Join(js.DeleteStream(context.Background(), "S"), js.DeleteStream(context.Background(), publish.ParkedStream)))
	})
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"table.>"}, Duplicates: time.Hour, Storage: jetstream.MemoryStorage})
	m.must(err)
	stream, err := b.Conn.OpenStream(ctx, "S", src.Subjects("S"))
	m.must(err)
	b.Bucket, err = b.Conn.EnsureParkedBucket(ctx, 1, false, parking.Prefixes("app")...)
	m.must(err)
	for _, o := range src.Tables {
		o.Stream = stream
		m.must(src.SetShape(o, &changes.Shape{Name: o.Table.Name, Columns: []changes.Column{{Name: "id"}}, Key: []int{0}, Geometry: -1}))
	}
	m.Session = &Session{Resources: b, o: Options{Parker: parker, Streams: []*publish.Stream{stream, b.Bucket}}}
	m.saved.Source = "app"
	m.restart()
}

func (m *barrierModel) writeHistory() {
	for n := range 60 {
		table, key := m.random.IntN(5)/4, []byte([]string{"a", "b", "c", changes.All}[m.random.IntN(4)])
		c := &modelChange{table: m.Resources.Tables[table], invalid: table == 0 && m.random.IntN(14) == 0, refused: table == 0 && m.random.IntN(14) == 0}
		c.Change = changes.Change{Action: changes.Created, Key: key, New: decoder.Tuple{{Kind: decoder.ValueText, Data: key}}}
		c.origin.Position = event.Position{Timeline: 1, Commit: decoder.LSN(n + 1)}
		switch m.random.IntN(12) {
		case 0, 1:
			c.Change = changes.Change{Action: changes.Truncated}
		case 2:
			c.Change, c.origin = changes.Change{Action: changes.SnapshotEnd}, inflight.Origin{Run: fmt.Sprint(n)}
		case 3:
			c.Action, c.origin = changes.Existing, inflight.Origin{Run: fmt.Sprint(n)}
		}
		m.history, m.byID[modelID(m.row(c))] = append(m.history, c), c
	}
}

func (m *barrierModel) row(c *modelChange) *inflight.Row {
	return m.Resources.Pool.Row(inflight.ChangeRecord(c.table, c.Change, c.origin))
}

func modelID(r *inflight.Row) string {
	return string(event.AppendMsgID(nil, "app", r.Outbox.Table.Name, r.Event.Key, r.Event.Run))
}

// restart kills the session. The slot sends again what the checkpoint does not cover, and copies are abandoned.
func (m *barrierModel) restart() {
	saved := m.saved
	m.Session, m.wire, m.jobs = NewSession(m.Resources, m.o), nil, nil
	m.saved, m.replication = saved, &slot.Stream{}
	m.Spawn = func(job func(context.Context)) { m.jobs = append(m.jobs, job) }
	m.Publisher = ordered.New(m, "inbox", ordered.Options{AckTimeout: time.Hour, Single: true, MaxUncovered: 16})
	for _, st := range m.o.Streams {
		m.must(m.readTail(m.t.Context(), st))
	}
	m.must(m.parker.Load(m.t.Context()))
	m.next = int(saved.Position.Commit)
}

// PublishMsg puts a copy of msg on the wire.
func (m *barrierModel) PublishMsg(msg *nats.Msg) error {
	held := &nats.Msg{Subject: strings.Clone(msg.Subject), Reply: strings.Clone(msg.Reply), Header: nats.Header{}, Data: bytes.Clone(msg.Data)}
	for name, values := range msg.Header {
		held.Header.Set(name, strings.Clone(values[0]))
	}
	m.wire = append(m.wire, held)
	return nil
}

func takeAny[T any](random *rand.Rand, from *[]T) T {
	i := random.IntN(len(*from))
	taken := (*from)[i]
	*from = slices.Delete(*from, i, i+1)
	return taken
}

// deliver stores or refuses any message on the wire, and returns the answer.
func (m *barrierModel) deliver() *nats.Msg {
	msg := takeAny(m.random, &m.wire)
	if c := m.byID[msg.Header.Get(event.HeaderMsgID)]; c != nil {
		if c.refused {
			return &nats.Msg{Subject: msg.Reply, Data: []byte(`{"error":{"code":400,"err_code":10054}}`)}
		}
		for _, later := range m.history[slices.Index(m.history, c):] {
			if later.stored && later.table == c.table && (c.Key == nil || later.Key == nil || bytes.Equal(c.Key, later.Key)) {
				m.t.Fatalf("%s %s %v is stored after %s %s %v", c.Action, c.Key, c.origin, later.Action, later.Key, later.origin)
			}
		}
		c.stored = true
	}
	answer, err := m.Resources.Conn.NATS().RequestMsg(msg, time.Minute)
	m.must(err)
	return &nats.Msg{Subject: msg.Reply, Data: answer.Data}
}

func (m *barrierModel) transform(items ...inflight.Item) {
	m.must(m.transformer.Prepare(m.t.Context(), items))
	for _, it := range items {
		if !it.Row.Pub.Done && m.byID[modelID(it.Row)].invalid {
			it.Row.Unpublishable = errors.New("invalid")
		}
	}
	m.routed.Put(items...)
	m.dispatchRows(m.now)
}

// step is one turn of publishLoop.
func (m *barrierModel) step() {
	m.now = m.now.Add(50 * time.Millisecond)
	switch n := m.random.IntN(20); {
	case n < 6 && m.next < len(m.history):
		c := m.history[m.next]
		if m.next++; !c.copied {
			c.copied = c.origin.Run != ""
			m.transform(inflight.Item{Row: m.row(c)})
		}
	case n < 14 && len(m.wire) > 0:
		m.acks = &publish.Acks{}
		m.must(m.handleAcks(m.deliver(), m.now))
	case n < 17 && len(m.jobs) > 0:
		if takeAny(m.random, &m.jobs)(m.t.Context()); len(m.results) > 0 {
			m.must((<-m.results)(m.now))
		}
	case n < 19:
		m.transform(m.transformer.outOfOrder.Take(nil)...)
	default:
		c := m.nextCheckpoint(m.now)
		m.saved = c.checkpoint
		m.Publisher.Covered(c.rows, m.now)
	}
	m.must(m.Publisher.Tick(m.now))
	m.startReconcile(m.now)
	m.retryBlocked(m.now)
	m.parker.Step(m.now)
}

func (m *barrierModel) fault() {
	switch n := m.random.IntN(100); n {
	case 0, 1:
		for len(m.wire) > 0 && m.random.IntN(3) > 0 {
			m.deliver() // the answer is lost
		}
		m.wire = nil
		if m.Publisher.Disconnected(m.now); n == 0 {
			m.restart()
		}
	case 2, 3, 4:
		m.operate()
	}
}

func (m *barrierModel) unresolved() []*parking.Row {
	rows, err := parking.List(m.t.Context(), m.Resources.Conn, "app")
	m.must(err)
	return slices.DeleteFunc(rows, func(r *parking.Row) bool { return !r.State.Unresolved() })
}

// operate retries a parked row, mostly after its cause is fixed, or discards any row.
func (m *barrierModel) operate() {
	rows, action := m.unresolved(), parking.Discard
	if m.random.IntN(6) > 0 {
		rows, action = slices.DeleteFunc(rows, func(r *parking.Row) bool { return r.State != parking.Parked }), parking.Retry
	} else if m.finishing { // a discard would hide a row that waits for nothing
		return
	}
	if len(rows) == 0 {
		return
	}
	r := takeAny(m.random, &rows)
	c := m.byID[string(event.AppendMsgID(nil, "app", r.Table, []byte(r.Key), r.Run))]
	if c.Action == changes.SnapshotEnd && r.State == parking.Waiting {
		m.t.Fatal("a frame waits behind parked rows")
	}
	if c.discarded = c.discarded || action == parking.Discard; m.random.IntN(4) > 0 {
		c.invalid, c.refused = false, false
	}
	_, err := parking.Ask(m.t.Context(), m.Resources.Conn, "app", action, []parking.Ref{r.Ref()})
	m.must(err)
}

// finish runs without faults until the changes of the tables are stored or discarded, and none of their rows is parked.
func (m *barrierModel) finish(tables []*source.Outbox, operate func()) {
	m.finishing = true
	isOpen := func(c *modelChange) bool {
		return !c.stored && !c.discarded && !c.copied && slices.Contains(tables, c.table)
	}
	for n := 0; slices.ContainsFunc(m.history, isOpen) || slices.ContainsFunc(tables, m.HasParked); n++ {
		if m.step(); n%40 == 0 {
			operate()
		}
		if n == 20000 {
			m.t.Fatalf("no progress: change %d is open, %d rows are parked", slices.IndexFunc(m.history, isOpen), len(m.unresolved()))
		}
	}
}
