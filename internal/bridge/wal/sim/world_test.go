// Package sim runs the slot's side of the bridge on the fake clock of testing/synctest: the real receiver, transformer, loop, publisher,
// checkpoint and parker, against the real nats-server. Only PostgreSQL is imitated. The package has nothing but tests.
//
// A sleep costs no real time here. The clock advances only while every goroutine waits, and a wait for a sync.Mutex does not count. So
// a test hangs if the bridge holds a mutex during a request to NATS.
//
// The random histories mix rows, markers, retries and discards with kills, lost acknowledgements, a full stream and a full bucket. Whenever
// the bridge confirms an LSN, every earlier row must be stored or parked. In the end each row must be stored once and in order, or
// discarded on request.
package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/ats"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

var showLog = flag.Bool("log", false, "print the log of the bridge")

func TestMain(m *testing.M) {
	ats.Register() // its goroutine waits on a global channel, so it must start outside the fake clock
	m.Run()
}

const (
	// duplicateWindow is short, so that an outage can outlast it cheaply. It must exceed liveness.StalledAfter.
	duplicateWindow = 2 * time.Second
	// The stream's first max_msg_size lies between the sizes of a small and a large row.
	small, firstLimit, large = 10, 1500, 2000
)

const configuration = `
source: {name: app}
postgres: {url: "postgres://127.0.0.1:1/unused"}
nats: {url: "nats://127.0.0.1:1"}
streams: [{name: OUTBOX}]
outboxes: [{table: public.outbox}]
tables: [{table: public.piers, columns: [body], geometry: none}, {table: public.buoys, columns: [body], geometry: none}]
`

// world holds the WAL, NATS, an operator, and at most one bridge. Its methods belong to the test's goroutine.
type world struct {
	t        testing.TB
	config   *config.Config
	wal      *wal
	server   *server.Server
	operator *publish.Conn
	stream   jetstream.Stream
	second   jetstream.Stream // nil before addSecondStream
	bridge   *bridge
	delay    time.Duration // of the next bridge's link
	rows     int
	seen     observer
	// checked is the LSN up to which drift checks have passed.
	checked atomic.Uint64
	// exits takes the error with which a bridge ends. If it is nil, that fails the test.
	exits chan error
	// beforeRows is pipeline.Options.BeforeRows.
	beforeRows func(context.Context)

	began   time.Time
	journal []string
}

// simulate runs a test in a new world. If it fails, it prints what has happened: Go's scheduling is not seeded, so it may not repeat.
func simulate(t *testing.T, test func(*world)) {
	t.Helper()
	dir := t.TempDir()
	cfg, _, err := config.Load(config.Options{File: testkit.ConfigFile(t, configuration, nil), Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	// nats.go pools its timers, and one of an earlier world would end the process. Two collections empty a pool.
	runtime.GC()
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, config: cfg, began: time.Now(), delay: time.Millisecond}
		w.wal = &wal{confirmed: endOf(-1), onConfirm: w.checkConfirmed}
		w.checked.Store(math.MaxUint64)
		defer w.end()
		w.startNATS(dir)
		test(w)
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) note(format string, args ...any) {
	w.journal = append(w.journal, fmt.Sprintf("%8.3fs ", time.Since(w.began).Seconds())+fmt.Sprintf(format, args...))
}

func (w *world) startNATS(dir string) {
	var err error
	w.server, err = server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: dir, NoSigs: true, NoLog: true})
	w.must(err)
	if w.server.Start(); !w.server.ReadyForConnections(time.Minute) {
		w.t.Fatal("nats-server is not ready")
	}
	ctx, dial := w.t.Context(), (&link{server: w.server}).dial
	w.operator, err = publish.Connect(ctx, publish.Config{Name: "operator", URL: w.config.NATS.URL, Dial: dial}, slog.New(slog.DiscardHandler), publish.Hooks{})
	w.must(err)
	w.stream, err = w.operator.JetStream().CreateStream(ctx, jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>", "table.>"}, Storage: jetstream.MemoryStorage, AllowAtomicPublish: true,
		MaxMsgSize: firstLimit, Duplicates: duplicateWindow, Discard: jetstream.DiscardNew,
	})
	w.must(err)
	w.seen.lock = make(chan struct{}, 1)
	w.seen.upTo = map[jetstream.Stream]uint64{}
}

func (w *world) end() {
	if w.bridge != nil {
		w.kill()
	}
	if w.t.Failed() {
		w.t.Log("history:\n" + strings.Join(w.journal, "\n"))
	}
	if w.operator != nil {
		w.operator.Close()
	}
	w.server.Shutdown()
	w.server.WaitForShutdown()
	time.Sleep(time.Hour) // for the server's last timers
}

// alter changes the configuration of a stream.
func (w *world) alter(name string, edit func(*jetstream.StreamConfig, jetstream.StreamState)) {
	js := w.operator.JetStream()
	stream, err := js.Stream(w.t.Context(), name)
	w.must(err)
	info := stream.CachedInfo()
	edit(&info.Config, info.State)
	_, err = js.UpdateStream(w.t.Context(), info.Config)
	w.must(err)
}

func (w *world) setLimit(size int32) {
	w.note("max_msg_size is %d", size)
	for _, stream := range w.config.Streams {
		w.alter(stream.Name, func(c *jetstream.StreamConfig, _ jetstream.StreamState) { c.MaxMsgSize = size })
	}
}

// commit numbers the rows, from 1, and commits them in one transaction.
func (w *world) commit(rows ...*row) {
	for _, r := range rows {
		w.rows++
		r.number = w.rows
	}
	w.note("commit %v", rows)
	w.wal.commit(rows...)
}

// insert commits one outbox row of an aggregate for each size.
func (w *world) insert(aggregate string, sizes ...int) {
	for _, size := range sizes {
		w.commit(&row{table: outbox, aggregate: aggregate, size: size})
	}
}

// await waits up to two minutes of the fake clock, but not if the test has failed.
func (w *world) await(condition func() bool, describe func() string) {
	w.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !condition(); time.Sleep(250 * time.Millisecond) {
		if w.t.Failed() {
			w.t.FailNow()
		}
		if time.Now().After(deadline) {
			w.t.Fatal("no progress: " + describe())
		}
	}
}

// bridge is one process. Like the relay, it begins a new session when one fails.
type bridge struct {
	*link
	resources *instance.Resources
	cancel    context.CancelFunc
	done      chan struct{}
}

// start starts a bridge. For fuse, see link.
func (w *world) start(fuse func(subject string) bool) {
	w.note("start")
	log := slog.New(slog.DiscardHandler)
	if *showLog {
		log = slog.New(slog.NewTextHandler(w.t.Output(), nil))
	}
	// Each bridge gets a copy, because one that was killed may still read its own.
	src, err := source.New(new(*w.config), log)
	w.must(err)
	src.Slot.Login = func(context.Context, string, func(string) error) error {
		return errors.New("the simulation has no tables")
	}
	for i, table := range []*decoder.Relation{piers, buoys} {
		w.must(src.SetShape(src.Tables[i], &changes.Shape{
			Name: "public." + table.Name, OID: table.OID, Key: []int{0}, Published: []int{1}, Geometry: -1,
			Columns: []changes.Column{{Name: "id", TypeOID: pgtype.TextOID}, {Name: "body", TypeOID: pgtype.TextOID}},
		}))
	}
	r := instance.NewResources(src)
	b := &bridge{link: &link{server: w.server, delay: w.delay}, resources: r, done: make(chan struct{})}
	ctx := w.t.Context()
	src.Config.DialNATS = b.dial
	r.Conn, err = src.DialNATS(ctx, publish.Hooks{Disconnected: r.Link.Lost, Reconnected: r.Link.Back, Refused: r.Link.Refused})
	w.must(err)
	r.Link.Back()
	r.Checkpoints, err = publish.OpenCheckpoints(ctx, r.Conn, 1, jetstream.MemoryStorage)
	w.must(err)
	r.Bucket, err = r.Conn.EnsureParkedBucket(ctx, 1, false, parking.Prefixes("app")...)
	w.must(err)
	b.change(func() { b.fuse = fuse })
	ctx, b.cancel = context.WithCancel(ctx)
	w.bridge = b
	go func() {
		defer close(b.done)
		defer r.Close()
		for ctx.Err() == nil {
			err := w.session(ctx, r)
			if ctx.Err() == nil && !errors.Is(err, errDisconnected) && !errors.Is(err, inflight.ErrStreamChanged) && errorpolicy.Fatal(err) != nil {
				select {
				case w.exits <- err:
				default:
					w.t.Errorf("the bridge exits: %v", err)
				}
				return
			}
			_ = retry.Sleep(ctx, 100*time.Millisecond)
		}
	}()
}

func (w *world) session(ctx context.Context, r *instance.Resources) error {
	cp, err := r.Checkpoints.Load(ctx, "app")
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	var streams []*publish.Stream
	for _, c := range w.config.Streams {
		stream, err := r.Conn.OpenStream(ctx, c.Name, r.Source.Subjects(c.Name))
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		streams = append(streams, stream)
		for _, o := range r.Source.All() {
			if o.StreamName == c.Name {
				o.Stream = stream
			}
		}
	}

	o := pipeline.Options{
		Mode: pipeline.ModeAdopt, DatabaseOID: 1, Streams: append(streams, r.Bucket), Parker: parker.New, BeforeRows: w.beforeRows,
		Tables: pipeline.TablePlan{Reading: tableReading(), Ledger: changes.NewLedger(tableReading(), func(string) string { return "" })},
		Postgres: pipeline.Postgres{
			Connect: w.wal.connect, Drift: catalog{&w.checked}, Tables: catalog{},
			WatchShutdown: func(context.Context, slot.Config, func()) error { return nil },
		},
	}
	if cp != nil && cp.Phase == "" {
		o.Mode, o.Tables.Saved = pipeline.ModeResume, cp.Tables
		if o.Tables.Ledger, err = changes.DecodeLedger(cp.Tables); err != nil {
			return err
		}
	}
	s := pipeline.NewSession(r, o)
	s.UseCopier(func(s *pipeline.Session) pipeline.Copier { return copier{s, w.wal} })
	return s.Run(ctx)
}

// stop ends the bridge as a signal does.
func (w *world) stop() {
	w.note("stop")
	w.bridge.cancel()
	<-w.bridge.done
	w.bridge = nil
}

// kill ends the bridge so that nothing more of it reaches NATS or PostgreSQL.
func (w *world) kill() {
	w.note("kill")
	w.bridge.cut()
	w.wal.disconnect(0)
	w.bridge.cancel()
	<-w.bridge.done
	w.bridge = nil
}

// ask writes a request to retry or to discard entries, and does not wait for the answer.
func (w *world) ask(action parking.Action, entries ...entry) (*parking.Asked, error) {
	var refs []parking.Ref
	for _, e := range entries {
		w.note("%s %d", action, e.row.number)
		refs = append(refs, e.Ref())
		if action == parking.Discard {
			w.seen.discardable.Store(e.row, true)
		}
	}
	asked, err := parking.Ask(w.t.Context(), w.operator, "app", action, refs)
	if err != nil {
		return nil, err
	}
	return asked[0], nil
}
