package start

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// rig is a Starter that is connected, and whose checks a test calls one by one.
type rig struct {
	*Starter
	t *testing.T
	// name is that of the source, and of its slot, publication and outbox.
	name   string
	url    string
	sql    *pgx.Conn
	server *testkit.NATSServer
}

var rigs atomic.Int64

// newRig returns a rig for a new source. It has an empty outbox whose rows have no order, and a publication, but no slot or checkpoint.
func newRig(t *testing.T, url string, server *testkit.NATSServer) *rig {
	g := &rig{t: t, name: fmt.Sprintf("app%d", rigs.Add(1)), url: url, sql: testkit.Connect(t, url), server: server}
	g.exec(`CREATE TABLE NAME (id uuid DEFAULT gen_random_uuid(), aggregate_type text, aggregate_id text, event_type text, payload jsonb,
		created_at timestamptz DEFAULT now()); CREATE PUBLICATION NAME FOR TABLE NAME`)
	g.configure("outboxes: [{table: public.NAME}]")
	return g
}

// configure replaces the Starter by one with these outboxes and tables.
func (g *rig) configure(published string) {
	g.t.Helper()
	text := fmt.Sprintf("{source: {name: NAME}, slot: {name: NAME, publication: NAME}, streams: [{name: OUTBOX}], postgres: {url: %q}, nats: {url: %q}, %s}",
		g.url, g.server.URL(), published)
	cfg, _, err := config.Load(config.Options{File: "test", Text: strings.ReplaceAll(text, "NAME", g.name), Environ: []string{}})
	g.must(err)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	g.must(err)
	g.Starter = New(instance.NewResources(src))
	g.must(g.res.DialNATS(g.t.Context()))
	g.t.Cleanup(g.res.Conn.Close)
	g.must(g.res.FindServer(g.t.Context(), slotlock.None, g.sql))
}

func (g *rig) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// exec runs statements in which NAME stands for g.name.
func (g *rig) exec(sql string) {
	g.t.Helper()
	_, err := g.sql.Exec(g.t.Context(), strings.ReplaceAll(sql, "NAME", g.name))
	g.must(err)
}

func (g *rig) insert() {
	g.exec("INSERT INTO NAME (aggregate_type, aggregate_id, event_type) VALUES ('order', 'a', 'placed')")
}

func (g *rig) inspected() *slot.Server {
	srv, err := slot.Inspect(g.t.Context(), g.sql, g.source.Slot)
	g.must(err)
	return srv
}

func (g *rig) withSlot() *slot.Server {
	g.exec(testkit.CreateSlotSQL(g.name))
	return g.inspected()
}

func (g *rig) dropSlot() {
	g.exec("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = 'NAME'")
}

// streaming returns a checkpoint that names the slot.
func (g *rig) streaming() *publish.Checkpoint {
	return &publish.Checkpoint{Source: g.name, Identity: g.identity(g.inspected())}
}

// intention returns the checkpoint that a first start on a server saves before it has a slot.
func (g *rig) intention(on owner.Server) *publish.Checkpoint {
	named, err := json.Marshal(on)
	g.must(err)
	return &publish.Checkpoint{Source: g.name, Phase: "creating", Server: named}
}

// save writes a checkpoint, as another instance would.
func (g *rig) save(cp *publish.Checkpoint) {
	g.t.Helper()
	points, err := publish.OpenCheckpoints(g.t.Context(), g.res.Conn, 1, jetstream.FileStorage)
	g.must(err)
	_, err = points.Load(g.t.Context(), g.name)
	g.must(err)
	g.must(points.Save(g.t.Context(), slotlock.None, cp))
}

// storeEvent puts an event of the source into its stream.
func (g *rig) storeEvent() {
	_, err := g.res.EnsureStreams(g.t.Context(), slotlock.None, nil)
	g.must(err)
	m := nats.NewMsg("outbox.order.placed")
	m.Header.Set(jetstream.MsgIDHeader, string(event.AppendMsgID(nil, g.name, "public."+g.name, []byte("1"), "")))
	m.Header.Set(event.HeaderPosition, event.Position{Timeline: 1, Commit: 1}.String())
	_, err = g.server.JetStream(g.t).PublishMsg(g.t.Context(), m)
	g.must(err)
}

// wantExit checks that err ends the program with a code, and says text.
func (g *rig) wantExit(when string, err error, code int, text string) {
	g.t.Helper()
	if err == nil || exitcode.Code(err) != code || !strings.Contains(err.Error(), text) {
		g.t.Errorf("%s: got %v, want exit code %d and %q", when, err, code, text)
	}
}
