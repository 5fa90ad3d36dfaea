package bridge_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/bridge"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// newSystem starts the servers. Their program only runs commands, so it needs no race detector.
func newSystem(t *testing.T, mode env.Mode) *env.System {
	t.Helper()
	return env.New(t, env.Options{Mode: mode, Program: testkit.PlainBinary(t)})
}

func newBridge(t *testing.T, configuration string) *bridge.Bridge {
	t.Helper()
	b, err := bridge.New(configuration, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// start runs a bridge. The goroutines that it starts inherit a label, by which wantNoGoroutines finds them.
func start(t *testing.T, b *bridge.Bridge) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		var err error
		pprof.Do(ctx, pprof.Labels("bridge", t.Name()), func(ctx context.Context) { err = b.Run(ctx) })
		ended <- err
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the bridge has ended with: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

func get(b *bridge.Bridge, route string) (code int, body string) {
	w := httptest.NewRecorder()
	b.Handler().ServeHTTP(w, httptest.NewRequestWithContext(context.Background(), http.MethodGet, route, nil))
	return w.Code, w.Body.String()
}

func awaitRole(t *testing.T, b *bridge.Bridge, role string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		code, body := get(b, "/readyz")
		return code == http.StatusOK && strings.Contains(body, `"role":"`+role+`"`)
	}, "the bridge does not become %s", role)
}

// publishRow commits a row, and waits until the stream has all rows.
func publishRow(t *testing.T, s *env.System) {
	t.Helper()
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'OrderPaid', '{}')")
	s.AwaitAll(t, time.Minute)
}

func wantNoGoroutines(t *testing.T) {
	t.Helper()
	var left []string
	defer func() {
		for _, stack := range left {
			t.Log(stack)
		}
	}()
	testkit.Eventually(t, 20*time.Second, func() bool {
		var profile bytes.Buffer
		if err := pprof.Lookup("goroutine").WriteTo(&profile, 1); err != nil {
			t.Fatal(err)
		}
		left = nil
		for stack := range strings.SplitSeq(profile.String(), "\n\n") {
			if strings.Contains(stack, `"bridge":"`+t.Name()+`"`) {
				left = append(left, stack)
			}
		}
		return len(left) == 0
	}, "goroutines of the bridge are left")
}

// wantNoConnections checks PostgreSQL's sessions. A connection to NATS has goroutines, so wantNoGoroutines finds it.
func wantNoConnections(t *testing.T, s *env.System) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, s.URL, "SELECT count(*) FROM pg_stat_activity WHERE usename = $1", s.Role.Name) == 0
	}, "sessions of the bridge are left")
}

func wantClean(t *testing.T, s *env.System) {
	t.Helper()
	if report := s.Compare(t); !report.Clean() {
		t.Error(report)
	}
}

func TestTwoBridgesServeTwoDatabases(t *testing.T) {
	t.Parallel()
	systems := []*env.System{newSystem(t, env.Slot), newSystem(t, env.Mark)}
	var bridges []*bridge.Bridge
	var stops []func()
	for _, s := range systems {
		b := newBridge(t, s.Config)
		bridges, stops = append(bridges, b), append(stops, start(t, b))
	}
	for i, s := range systems {
		awaitRole(t, bridges[i], "active")
		publishRow(t, s)
		if code, body := get(bridges[i], "/metrics"); code != http.StatusOK || !strings.Contains(body, "\ntidegate_active 1") {
			t.Errorf("/metrics answers %d:\n%s", code, body)
		}
		if code, body := get(bridges[i], "/status"); code != http.StatusOK || !json.Valid([]byte(body)) {
			t.Errorf("/status answers %d: %s", code, body)
		}
	}
	stops[0]()
	publishRow(t, systems[1])
	stops[1]()
	wantNoGoroutines(t)
	for _, s := range systems {
		wantNoConnections(t, s)
		wantClean(t, s)
	}
}

func TestAHundredStartsLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, mode)
			b := newBridge(t, s.Config)
			for i := range testkit.Repeats(5, 100) {
				stop := start(t, b)
				if i%5 == 0 { // the others are stopped while they start
					awaitRole(t, b, "active")
					publishRow(t, s)
				} else {
					testkit.Exec(t, s.URL, strings.Repeat("SELECT FROM pg_class;", i*i/10+1))
				}
				stop()
			}
			wantNoGoroutines(t)
			wantNoConnections(t, s)
			wantClean(t, s)
		})
	}
}

func TestAReplicaContinuesWhenAnotherStops(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, mode)
			first, second := newBridge(t, s.Config), newBridge(t, s.Config)
			stop := start(t, first)
			awaitRole(t, first, "active")
			wantKind(t, first.Run(t.Context()), bridge.KindConfiguration, "running already")
			start(t, second)
			awaitRole(t, second, map[env.Mode]string{env.Slot: "standby", env.Mark: "active"}[mode])
			publishRow(t, s)
			stop()
			awaitRole(t, second, "active")
			publishRow(t, s)
			wantClean(t, s)
		})
	}
}

func wantKind(t *testing.T, err error, kind bridge.Kind, text string) *bridge.Error {
	t.Helper()
	var e *bridge.Error
	if !errors.As(err, &e) || e.Kind != kind || !strings.Contains(e.Error(), text) {
		t.Fatalf("got %#v (%[1]v), want kind %d and %q", err, kind, text)
	}
	return e
}

func TestAFailingBridgeReturnsItsErrorAndRunsAgainAfterTheRecovery(t *testing.T) {
	t.Parallel()
	s := newSystem(t, env.Slot)
	b := newBridge(t, s.Config)
	stop := start(t, b)
	awaitRole(t, b, "active")
	publishRow(t, s)
	stop()
	wantNoConnections(t, s)
	testkit.DropSlots(t, s.URL)

	if e := wantKind(t, b.Run(t.Context()), bridge.KindSlotLost, "slot"); !strings.Contains(e.Hint, "tidegate recover") {
		t.Errorf("the hint is %q", e.Hint)
	}
	for _, route := range []string{"/readyz", "/metrics", "/status"} {
		if code, body := get(b, route); code != http.StatusServiceUnavailable || !strings.Contains(body, "tidegate recover") {
			t.Errorf("%s answers %d: %s", route, code, body)
		}
	}
	if code, _ := get(b, "/livez"); code != http.StatusOK {
		t.Errorf("/livez answers %d, so the application would be restarted", code)
	}

	if code, output := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config}); code != 0 {
		t.Fatalf("recover exits with %d:\n%s", code, output)
	}
	start(t, b)
	awaitRole(t, b, "active")
	publishRow(t, s)
	wantClean(t, s)
}

func TestABridgeLeavesTheProcessAlone(t *testing.T) {
	s := newSystem(t, env.Slot)
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	t.Setenv("TIDEGATE_NATS_URL", "not a URL")
	t.Setenv("TIDEGATE_CONFIG", "missing.yaml")
	limit, logger := debug.SetMemoryLimit(-1), slog.Default()
	b := newBridge(t, s.Config+"\nhttp: {listen: '"+taken.Addr().String()+"'}")
	start(t, b)
	awaitRole(t, b, "active")
	if debug.SetMemoryLimit(-1) != limit || slog.Default() != logger {
		t.Error("the memory limit or the default logger has changed")
	}
}

func TestNewRefusesAWrongConfiguration(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("tidegate.yaml", []byte("postgres: {url: 'postgres://127.0.0.1/other'}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{"": "is empty", " \n": "is empty", "postgress: {}": "postgress", "{": "configuration"} {
		_, err := bridge.New(text, nil)
		wantKind(t, err, bridge.KindConfiguration, want)
	}
}

func TestKindsAreTheExitCodes(t *testing.T) {
	for kind, code := range map[bridge.Kind]int{
		bridge.KindUnexpected: exitcode.Unexpected, bridge.KindConfiguration: exitcode.Usage, bridge.KindSlotLost: exitcode.SlotLost,
		bridge.KindPostgres: exitcode.Postgres, bridge.KindNATS: exitcode.NATS, bridge.KindDrift: exitcode.Drift,
	} {
		if int(kind) != code {
			t.Errorf("kind %d has exit code %d", kind, code)
		}
	}
}
