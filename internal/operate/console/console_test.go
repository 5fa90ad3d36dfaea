package console_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const settings = `
source: {name: app}
slot: {name: console, publication: console}
postgres: {url: "{{.postgres}}"}
nats: {url: "{{.nats}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms}]
outboxes:
  - {table: public.outbox, subject: "outbox.{aggregate_type}.{aggregate_id}"}
  - {table: public.feature_outbox, kind: feature, format: cloudevents, subject: "geo.{collection}.{event_type}.{h3}", feature: {table: public.features}}
`

func load(t *testing.T, postgres, nats string) *config.Config {
	t.Helper()
	file := testkit.ConfigFile(t, settings, map[string]string{"postgres": postgres, "nats": nats})
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	cfg.HTTP.Listen = freeAddress(t) // a console asks this address from its start
	return cfg
}

// runBridge runs a bridge until the test ends.
func runBridge(t *testing.T, cfg *config.Config) {
	t.Helper()
	bridge, err := service.New(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- bridge.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// browser sends requests to a console, as its page does.
type browser struct {
	http.Client
	origin, base string
}

// open serves a console until the test ends, and opens the address that it prints.
func open(t *testing.T, cfg *config.Config, o console.Options) *browser {
	t.Helper()
	o.Listen = "127.0.0.1:0"
	s, err := console.New(cfg, o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	jar, _ := cookiejar.New(nil) // it never fails
	b := &browser{Client: http.Client{Jar: jar, Transport: &http.Transport{}}}
	t.Cleanup(b.CloseIdleConnections)
	at, _ := url.Parse(s.URL())
	b.origin = "http://" + at.Host
	b.base = b.origin + at.Path
	answer, err := b.Get(s.URL())
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	return b
}

// call sends a request with a body in JSON, or a GET request if there is none, and decodes the answer.
func (b *browser) call(t *testing.T, path string, body any, to any) (code int) {
	t.Helper()
	method, text := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		text, _ = json.Marshal(body)
	}
	request, err := http.NewRequestWithContext(t.Context(), method, b.base+path, bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Origin", b.origin)
	answer, err := b.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	all, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(all, to); err != nil {
		t.Fatalf("%s: HTTP %d: %s", path, answer.StatusCode, all)
	}
	return answer.StatusCode
}

// page is an open connection to api/live.
type page struct {
	lines *bufio.Scanner
	close func()
}

func (b *browser) watch(t *testing.T) *page {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, b.base+"api/live", nil)
	answer, err := b.Do(request)
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("open api/live: %v %v", answer, err)
	}
	p := &page{lines: bufio.NewScanner(answer.Body), close: func() { stop(); answer.Body.Close() }}
	p.lines.Buffer(nil, 1<<20)
	t.Cleanup(p.close)
	return p
}

type message struct {
	Events []struct {
		Seq         uint64
		ID, Type    string
		Point       []float64
		CommittedAt string `json:"committed_at"`
	}
	Verdict struct {
		Level, Title string
		Findings     []struct {
			Title, Why string
			Fixes      []struct{ Kind, Text string }
		}
	}
	Latency *struct{ Samples int } `json:"latency_ms"`
}

// await reads messages until wanted returns true for one of this kind.
func (p *page) await(t *testing.T, kind, what string, wanted func(*message) bool) *message {
	t.Helper()
	name, last := "", ""
	for p.lines.Scan() {
		line := p.lines.Text()
		if rest, ok := strings.CutPrefix(line, "event: "); ok {
			name = rest
		}
		data, ok := strings.CutPrefix(line, "data: ")
		if !ok || name != kind {
			continue
		}
		last = data
		var m message
		if err := json.Unmarshal([]byte(data), &m); err != nil {
			t.Fatalf("%v: %s", err, data)
		}
		if wanted(&m) {
			return &m
		}
	}
	t.Fatalf("no %s message shows %s: %v; the last was %s", kind, what, p.lines.Err(), last)
	return nil
}

// finding waits until the status has a finding, and returns its fixes of kind command.
func (p *page) finding(t *testing.T, title string) (commands []string) {
	t.Helper()
	p.await(t, "status", title, func(m *message) bool {
		for _, f := range m.Verdict.Findings {
			if f.Title != title {
				continue
			}
			for _, fix := range f.Fixes {
				if fix.Kind == "command" {
					commands = append(commands, fix.Text)
				}
			}
			return true
		}
		return false
	})
	return commands
}

// awaitHealthy waits until the status shows that events are being published.
func (p *page) awaitHealthy(t *testing.T) *message {
	t.Helper()
	return p.await(t, "status", "a healthy bridge", func(m *message) bool {
		return m.Verdict.Level == "ok" && m.Verdict.Title == "Events are being published"
	})
}

func TestConsoleFollowsABridgeThroughFailures(t *testing.T) {
	pg, server := testkit.Postgres(t), testkit.NATS(t)
	db := pg.Database(t)
	if _, err := migrations.Up(t.Context(), db, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	js := server.JetStream(t)
	limit := func(size int32) {
		t.Helper()
		_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>", "geo.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
	}
	limit(2000)
	insert := func(typ string, size int) (id string) {
		t.Helper()
		return testkit.Value[string](t, db, fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '%s', '%[1]s', jsonb_build_object('pad', repeat('x', %d))) RETURNING id::text", typ, size))
	}
	cfg := load(t, db, server.URL())
	b := open(t, cfg, console.Options{})
	p := b.watch(t)
	if got := p.finding(t, "The bridge has not been started yet"); !slices.Equal(got, []string{"tidegate run"}) {
		t.Errorf("without a bridge the console suggests %q", got)
	}
	runBridge(t, cfg)
	p.awaitHealthy(t)

	// An event and a feature appear, and can be looked up.
	placed := insert("placed", 10)
	var seq uint64
	p.await(t, "events", "the event", func(m *message) bool {
		for _, e := range m.Events {
			if e.ID == "public.outbox:"+placed && e.Type == "placed" && e.CommittedAt != "" {
				seq = e.Seq
			}
		}
		return seq != 0
	})
	testkit.Exec(t, db, "INSERT INTO features (id, geom) VALUES (1, 'SRID=4326;POINT(13.4 52.5)'); INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (1, 1, 'created')")
	p.await(t, "events", "the feature's place", func(m *message) bool {
		return len(m.Events) > 0 && slices.Equal(m.Events[len(m.Events)-1].Point, []float64{13.4, 52.5})
	})
	var shown struct {
		Body     *string
		Geometry json.RawMessage
		State    string
		Message  struct{ Body *string }
		Headers  [][2]string
	}
	if code := b.call(t, fmt.Sprintf("api/event?stream=OUTBOX&seq=%d", seq), nil, &shown); code != http.StatusOK || shown.Body == nil || !strings.Contains(*shown.Body, "xxx") || len(shown.Headers) < 5 {
		t.Errorf("the event is shown as %+v (HTTP %d)", shown, code)
	}
	if code := b.call(t, "api/explain?id=public.outbox:"+placed, nil, &shown); code != http.StatusOK || shown.State != "published" {
		t.Errorf("the event is explained as %+v (HTTP %d)", shown, code)
	}

	// A row that is too large is parked, and published after the limit was raised.
	insert("large", 3000)
	if got := p.finding(t, "1 row is parked"); len(got) > 0 {
		t.Errorf("for a parked row the console suggests %q, although it has a tab for that", got)
	}
	var list struct {
		Rows          []struct{ ID uint64 }
		Total, Parked int
	}
	if b.call(t, "api/parked?search=ORDER/large", nil, &list); list.Total != 1 || list.Parked != 1 || len(list.Rows) != 1 {
		t.Fatalf("the parked rows are %+v", list)
	}
	id := list.Rows[0].ID
	readOnly := open(t, cfg, console.Options{ReadOnly: true, NoPayloads: true})
	retry := map[string]any{"action": "retry", "ids": []uint64{id}}
	var outcome struct {
		Answered bool
		Done     int
		Refused  map[uint64]string
		Error    string
	}
	if code := readOnly.call(t, "api/parked", retry, &outcome); code != http.StatusForbidden || !strings.Contains(outcome.Error, "--read-only") {
		t.Errorf("a read-only console answers a retry with HTTP %d, %+v", code, outcome)
	}
	wantPayloadsHidden(t, readOnly, seq, id, placed)
	if b.call(t, "api/parked", retry, &outcome); !outcome.Answered || outcome.Done != 0 || !strings.Contains(outcome.Refused[id], "the limit is 2000") {
		t.Errorf("a retry of a row that is still too large: %+v", outcome)
	}
	limit(10_000)
	outcome.Refused = nil
	if b.call(t, "api/parked", retry, &outcome); !outcome.Answered || outcome.Done != 1 || len(outcome.Refused) > 0 {
		t.Errorf("a retry after the limit was raised: %+v", outcome)
	}
	p.await(t, "events", "the row that was parked", func(m *message) bool { return len(m.Events) > 0 && m.Events[len(m.Events)-1].Type == "large" })
	if m := p.awaitHealthy(t); m.Latency == nil || m.Latency.Samples != 2 {
		t.Errorf("the latencies are %+v, want those of 2 events: the third was late", m.Latency)
	}

	// The page stays open while a server is down, reports it, and continues afterwards.
	server.Stop(t)
	if got := p.finding(t, "NATS cannot be reached"); !slices.Contains(got, "tidegate doctor") {
		t.Errorf("without NATS the console suggests %q", got)
	}
	server.Start(t)
	p.awaitHealthy(t)
	pg.Stop(t, testkit.Fast)
	p.finding(t, "PostgreSQL cannot be read")
	pg.Start(t)
	p.awaitHealthy(t)
	insert("after", 10)
	p.await(t, "events", "an event after the failures", func(m *message) bool { return len(m.Events) > 0 && m.Events[len(m.Events)-1].Type == "after" })

	wantNoGoroutinesLeft(t, b, p)
}

// The permissions that tidegate init --nats prints for operators suffice.
func TestOperatorPermissionsSufficeForTheConsole(t *testing.T) {
	t.Setenv("TIDEGATE_NATS_PASSWORD", "a")
	t.Setenv("TIDEGATE_OPERATOR_PASSWORD", "b")
	db := testkit.SharedPostgres(t).Database(t)
	if _, err := migrations.Up(t.Context(), db, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	cfg := load(t, db, "nats://127.0.0.1:1")
	cfg.NATS.InboxPrefix = "_INBOX_tidegate.app"
	name := testkit.Value[string](t, db, "SELECT current_database()::text") // slot names are unique in the whole server
	cfg.Slot.Name, cfg.Slot.Publication = name, name
	rights, err := grants.NATS(cfg)
	if err != nil {
		t.Fatal(err)
	}
	cfg.NATS.URL = testkit.NATS(t, testkit.NATSConf(rights.ServerConf())).BareURL()
	as := func(user, password string) *config.Config {
		own := *cfg
		own.NATS.User, own.NATS.Password = user, password
		return &own
	}
	runBridge(t, as(rights.Name, "a"))
	b := open(t, as(rights.Operator.Name, "b"), console.Options{})
	p := b.watch(t)
	p.awaitHealthy(t)
	id := testkit.Value[string](t, db, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'placed') RETURNING id::text")
	p.await(t, "events", "the event", func(m *message) bool { return len(m.Events) == 1 && m.Events[0].ID == "public.outbox:"+id })
	var x struct{ State, Error string }
	if b.call(t, "api/explain?id=public.outbox:"+id, nil, &x); x.State != "published" {
		t.Errorf("an operator gets the explanation %+v", x)
	}
	var list struct {
		Rows  []any
		Error string
	}
	if b.call(t, "api/parked", nil, &list); list.Rows == nil {
		t.Errorf("an operator gets the parked rows %+v", list)
	}
}

func freeAddress(t *testing.T) string {
	t.Helper()
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", port)
}

// wantPayloadsHidden checks that a console with --no-payloads returns no payload of an event or a parked row.
func wantPayloadsHidden(t *testing.T, b *browser, seq, parked uint64, id string) {
	t.Helper()
	for path, secret := range map[string]string{
		fmt.Sprintf("api/event?stream=OUTBOX&seq=%d", seq): "xxx",
		fmt.Sprintf("api/parked/%d", parked):               "xxx",
		"api/explain?id=public.outbox:" + id:               "xxx",
	} {
		var all json.RawMessage
		if code := b.call(t, path, nil, &all); code != http.StatusOK || bytes.Contains(all, []byte(secret)) {
			t.Errorf("%s with --no-payloads: HTTP %d, %s", path, code, all)
		}
	}
}

// wantNoGoroutinesLeft closes p, opens and closes many pages, and waits until the goroutines that served them have ended.
func wantNoGoroutinesLeft(t *testing.T, b *browser, p *page) {
	t.Helper()
	p.close()
	b.CloseIdleConnections()
	serving := func() (n int) {
		stacks := make([]byte, 4<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		for stack := range strings.SplitSeq(string(stacks), "\n\n") {
			reads := strings.Contains(stack, "console.every(") && !strings.Contains(stack, "console.(*Server).Serve.") // Serve records the history
			if reads || strings.Contains(stack, "console.(*Server).live(") {
				n++
			}
		}
		return n
	}
	var open []*page
	for range 20 {
		page := b.watch(t)
		page.await(t, "status", "any status", func(*message) bool { return true })
		open = append(open, page)
	}
	if n := serving(); n != 20+2 {
		t.Errorf("20 pages are served by %d goroutines, want one each and 2 readers", n)
	}
	for _, page := range open {
		page.close()
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return serving() == 0 }, "the goroutines of closed pages have ended")
}
