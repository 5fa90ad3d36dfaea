package inbox

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
)

// The ways in which events reach an application.
const singly, inBatches, byRequest = "singly", "in batches", "by request"

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// servers is a database and the stream S, which several consumers share.
type servers struct {
	url    string
	pool   *pgxpool.Pool
	js     jetstream.JetStream
	stream jetstream.Stream
}

func newServers(t *testing.T) *servers {
	t.Helper()
	v := &servers{url: testkit.SharedPostgres(t).PlainDatabase(t)}
	testkit.Exec(t, v.url, Schema+receiver.AddWaitingSQL)
	var err error
	v.pool, err = pgxpool.New(t.Context(), v.url)
	succeed(t, err)
	t.Cleanup(v.pool.Close)

	conn, err := nats.Connect(natstest.Start(t, nil).URL(), nats.Timeout(time.Minute))
	succeed(t, err)
	t.Cleanup(conn.Close)
	v.js, err = jetstream.New(conn)
	succeed(t, err)
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*"}, MaxAge: 48 * time.Hour, Storage: jetstream.MemoryStorage}
	v.stream, err = v.js.CreateStream(t.Context(), config)
	succeed(t, err)
	return v
}

// stepped is a session without goroutines, whose steps a test takes one by one.
type stepped struct {
	*session
	t     *testing.T
	url   string
	app   *application
	added uint64
}

// activate starts a session of the consumer that has the test's name.
func (v *servers) activate(t *testing.T, way string, cfg Config) *stepped {
	t.Helper()
	app := &application{t: t, failing: map[string]bool{}}
	store := PgxBatch(v.pool, func(_ context.Context, _ pgx.Tx, events []*Event) error { return app.apply(events...) })
	if way != inBatches {
		store = Pgx(v.pool, func(_ context.Context, _ pgx.Tx, e *Event) error { return app.apply(e) })
	}
	cfg.Name, cfg.Stream = t.Name(), "S"
	cfg.Attempts = 1
	cfg.Logger = slog.New(slog.DiscardHandler)
	c, err := New(v.js, store, cfg)
	succeed(t, err)
	c.beat, c.expiry = time.Hour, time.Hour

	succeed(t, c.prepare(t.Context()))
	l, err := c.acquire(t.Context(), store)
	succeed(t, err)
	s := &session{Consumer: c, lease: l}
	if way == byRequest {
		c.receiver = app
		s.sender = newSender(s, t.Context(), t.Context())
	}
	succeed(t, s.begin(t.Context(), store))
	return &stepped{session: s, t: t, url: v.url, app: app}
}

// add queues events. The name "ta1" means table t and aggregate a. The aggregate ! makes a marker.
func (s *stepped) add(names ...string) {
	for _, name := range names {
		header := nats.Header{nats.MsgIdHdr: {"app/" + name[:1] + "/" + name}, "Tidegate-Aggregate-Id": {name[1:2]}}
		if name[1] == '!' {
			header.Set("Tidegate-Marker", "truncated")
		}
		e := newEvent("s."+name, header, []byte(name), "")
		s.added++
		e.seq = s.added
		succeed(s.t, s.queue.add(s.t.Context(), e))
	}
}

// finishLanes works until no lane is ready.
func (s *stepped) finishLanes() (err error) {
	for err == nil && len(s.queue.ready) > 0 {
		switch l := <-s.queue.ready; {
		case s.sender == nil:
			err = s.workOnLane(s.t.Context(), s.t.Context(), l)
		case l.parked:
			err = s.sender.releaseLane(l)
		default:
			err = s.sender.sendLane(l)
		}
	}
	return err
}

// process adds events, and works until no parked event is due.
func (s *stepped) process(names ...string) {
	s.t.Helper()
	s.add(names...)
	for range 100 {
		succeed(s.t, s.finishLanes())
		succeed(s.t, s.heartbeat(s.t.Context(), s.store))
		if len(s.queue.ready) == 0 {
			return
		}
	}
	s.t.Fatal("a parked event stays due")
}

// parkDue parks an event, and readies its next attempt, which will succeed.
func (s *stepped) parkDue(name string) {
	s.t.Helper()
	s.app.failing[name] = true
	s.process(name)
	clear(s.app.failing)
	s.update("parked SET retry_at = now()")
	succeed(s.t, s.heartbeat(s.t.Context(), s.store))
}

// update changes the consumer's rows of a table.
func (s *stepped) update(change string) {
	s.t.Helper()
	testkit.Exec(s.t, s.url, "UPDATE tidegate_inbox."+change+" WHERE consumer = $1", s.cfg.Name)
}

// wantRows checks a condition on the consumer's rows of a table.
func (s *stepped) wantRows(table, holds string) {
	s.t.Helper()
	if !testkit.Value[bool](s.t, s.url, "SELECT ("+holds+") IS TRUE FROM tidegate_inbox."+table+" WHERE consumer = $1", s.cfg.Name) {
		s.t.Errorf("the table %s does not have %s", table, holds)
	}
}

func (s *stepped) wantApplied(names ...string) {
	s.t.Helper()
	if !slices.Equal(s.app.applied, names) {
		s.t.Errorf("%q are applied, want %q", s.app.applied, names)
	}
}

// application is both a handler and a receiver.
type application struct {
	t       *testing.T
	applied []string
	failing map[string]bool

	// outcomes holds the answers to the next requests.
	outcomes []receiver.Outcome
	// after is the pause that they ask for.
	after time.Duration
	// onApply, onAwait and onSend run once, in the next call.
	onApply, onAwait, onSend func()
	// aside makes Await give no turn.
	aside bool
	// turns counts those that are neither used nor cancelled.
	turns        int
	waiting      receiver.Wait
	unable, full bool
}

func (a *application) apply(events ...*Event) error {
	runOnce(&a.onApply)
	var names []string
	for _, e := range events {
		name := string(e.Data)
		if e.Subject != "s."+name || !strings.HasSuffix(e.ID, name) || e.Header.Get(nats.MsgIdHdr) != e.ID {
			a.t.Fatalf("an event has changed: %+v", e)
		}
		if e.Marker != "" && len(events) > 1 {
			a.t.Errorf("marker %s is not alone", name)
		}
		if a.failing[name] {
			return errors.New("it fails")
		}
		names = append(names, name)
	}
	a.applied = append(a.applied, names...)
	return nil
}

func runOnce(hook *func()) {
	if run := *hook; run != nil {
		*hook = nil
		run()
	}
}

func (a *application) Await(context.Context, string) (receiver.Turn, error) {
	runOnce(&a.onAwait)
	if a.aside {
		return nil, receiver.ErrAside
	}
	a.turns++
	return a, nil
}

func (a *application) Send(_ context.Context, e *receiver.Event) (result receiver.Result) {
	runOnce(&a.onSend)
	a.turns--
	if len(a.outcomes) > 0 {
		result.Outcome, a.outcomes = a.outcomes[0], a.outcomes[1:]
		result.After = a.after
		return result
	}
	if err := a.apply(&Event{ID: e.ID, Subject: e.Subject, Header: e.Header, Data: e.Body}); err != nil {
		return receiver.Result{Outcome: receiver.Failed, Reason: err.Error()}
	}
	return receiver.Result{Outcome: receiver.Accepted}
}

func (a *application) Cancel()                { a.turns-- }
func (a *application) Waiting() receiver.Wait { return a.waiting }
func (a *application) Unable() bool           { return a.unable }
func (a *application) Workers() int           { return 4 }
func (a *application) SetFull(full bool)      { a.full = full }
