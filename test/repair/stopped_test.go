package repair_test

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// The beginnings of what a command prints when it ends because of the bridge, and when it only warns.
const (
	bridgeIsStopped = "ait for rows: "
	bridgeIsAwaited = "till waiting"
)

// awaited is a source whose bridge the commands wait for.
type awaited struct {
	*env.System
	t *testing.T
}

// newAwaited publishes 20 rows, and stops the bridge. Its commands end as soon as they may.
func newAwaited(t *testing.T, o env.Options) *awaited {
	t.Helper()
	testkit.RealClock(t, "a standstill")
	t.Parallel()
	o.Config = strings.Replace(env.Config, "duplicate_window: 2s", "duplicate_window: 100ms", 1) + "park: {max_rows: 2}\n"
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	s := &awaited{env.New(t, o), t}
	s.Env = map[string]string{"TIDEGATE_HTTP_READY_GRACE": "1s"}
	bridge := s.Start(t)
	s.write(20, 10)
	s.AwaitAll(t, time.Minute)
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)
	s.AwaitSessionsEnded(t)
	return s
}

func (s *awaited) write(rows, bytes int) {
	testkit.Exec(s.t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 7, 'e', to_jsonb(repeat('x', $2)) FROM generate_series(1, $1) n`, rows, bytes)
}

// startAsked starts a bridge, and gives later commands its address.
func (s *awaited) startAsked() *testkit.Process {
	bridge := s.Launch(s.t)
	s.Env["TIDEGATE_HTTP_LISTEN"] = strings.TrimPrefix(bridge.URL(""), "http://")
	return bridge
}

func (s *awaited) editStream(edit func(*jetstream.StreamInfo)) {
	s.t.Helper()
	stream, err := s.JS.Stream(s.t.Context(), env.Stream)
	if err != nil {
		s.t.Fatal(err)
	}
	info := stream.CachedInfo()
	edit(info)
	if _, err := s.JS.UpdateStream(s.t.Context(), info.Config); err != nil {
		s.t.Fatal(err)
	}
}

func (s *awaited) fillStream() {
	s.editStream(func(i *jetstream.StreamInfo) { i.Config.MaxMsgs = int64(i.State.Msgs) })
}

func (s *awaited) loseMessagesAndFillStream() {
	deleteEveryNth(s.t, s.System, 5)
	s.fillStream()
}

func (s *awaited) liftLimits() {
	s.editStream(func(i *jetstream.StreamInfo) { i.Config.MaxMsgs, i.Config.MaxMsgSize = -1, -1 })
}

func (s *awaited) begin(command string) *testkit.Process {
	return s.Program.Start(s.t, testkit.Call{Args: strings.Fields(command), Config: s.Config, Env: s.Env})
}

// wantEnd runs commands at the same time. Each must end because of the bridge, and print the texts.
func (s *awaited) wantEnd(commands []string, texts ...string) {
	s.t.Helper()
	var all []*testkit.Process
	for _, command := range commands {
		all = append(all, s.begin(command))
	}
	for i, p := range all {
		code := p.Wait(s.t, 40*time.Second)
		_, complaint, _ := strings.Cut(strings.Join(strings.Fields(p.Log()), " "), bridgeIsStopped)
		for _, text := range texts {
			if code != 3 || !strings.Contains(complaint, text) {
				s.t.Fatalf("%s exited with code %d, want 3 and %q:\n%s", commands[i], code, text, p.Log())
			}
		}
	}
}

func (s *awaited) wantSuccess(p *testkit.Process) {
	s.t.Helper()
	if code := p.Wait(s.t, commandTimeout); code != 0 {
		s.t.Fatalf("the command exited with code %d:\n%s", code, p.Log())
	}
}

// waitingForTheSlot lists commands that compare only when the slot is confirmed.
var waitingForTheSlot = []string{"recover", "recover --yes", "verify --timeout 1h", "verify --repair --timeout 1h", "replay --timeout 1h"}

func TestCommandsSayThatTheStoreOfNATSIsFull(t *testing.T) {
	s := newAwaited(t, env.Options{NATS: []testkit.NATSOption{testkit.NATSMaxFileStore("2MB")}})
	bridge := s.startAsked()
	s.AwaitActive(t, bridge)
	s.write(400, 10_000)
	s.wantEnd(waitingForTheSlot, "is full", "max_file_store")

	bridge.Kill(t)
	s.AwaitSessionsEnded(t)
	s.wantEnd([]string{"verify --repair --timeout 1h"}, "is full", "max_file_store") // with its own bridge
}

func TestCommandsSayThatTooManyRowsAreParked(t *testing.T) {
	s := newAwaited(t, env.Options{})
	s.editStream(func(i *jetstream.StreamInfo) { i.Config.MaxMsgSize = 2000 })
	s.write(5, 5000)
	s.wantEnd([]string{"verify --repair --timeout 1h"}, "park.max_rows") // with its own bridge
	s.AwaitActive(t, s.startAsked())
	s.wantEnd(waitingForTheSlot, "park.max_rows", "tidegate parked")
}

func TestRepairSaysThatTheStreamIsFull(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		for _, bridge := range []string{"running", "own"} {
			t.Run(mode.String()+"-"+bridge, func(t *testing.T) {
				s := newAwaited(t, env.Options{Mode: mode})
				if bridge == "running" {
					s.AwaitActive(t, s.startAsked())
				}
				s.loseMessagesAndFillStream()
				s.wantEnd([]string{"verify --repair"}, "is full", "max_msgs")
				s.wantEnd([]string{"recover --yes"}, "is full") // it waits for the request of the first

				s.liftLimits()
				run(t, s.System, 0, "verify", "--repair")
				if bridge == "own" {
					s.Start(t) // for a pending row
				}
				wantEachRowOnce(t, s.System)
			})
		}
	}
}

func TestReplayOfALostSlotSaysThatTheStreamIsFull(t *testing.T) {
	for _, command := range []string{"replay", "recover --yes"} {
		t.Run(command, func(t *testing.T) {
			s := newAwaited(t, env.Options{})
			s.write(20, 10)
			testkit.DropSlots(t, s.URL)
			s.fillStream()
			s.wantEnd([]string{command}, "is full", "max_msgs")

			s.liftLimits()
			s.wantSuccess(s.begin(command))
			wantEachRowOnce(t, s.System)
		})
	}
}

func TestCommandThatCannotAskTheBridgePointsToStatus(t *testing.T) {
	s := newAwaited(t, env.Options{})
	s.fillStream()
	s.Start(t)
	s.write(1, 10)
	command := s.begin("recover")
	command.WaitLog(t, time.Minute, "tidegate status")
	s.liftLimits()
	s.wantSuccess(command)
}

func TestCommandOutlastsAFaultThatIsCuredInTime(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			s := newAwaited(t, env.Options{Mode: mode})
			s.Env["TIDEGATE_HTTP_READY_GRACE"] = "1h"
			s.AwaitActive(t, s.startAsked())
			s.loseMessagesAndFillStream()
			command := s.begin("verify --repair")
			command.WaitLog(t, time.Minute, "is full")
			s.liftLimits()
			s.wantSuccess(command)
			wantEachRowOnce(t, s.System)
		})
	}
}

// The command asks the standby, whose role does not tell about the bridge that it waits for.
func TestCommandOutlastsAFrozenBridgeAndATakeover(t *testing.T) {
	s := newAwaited(t, env.Options{})
	active := s.Start(t)
	s.startAsked().WaitStandby(t, time.Minute)
	active.Signal(t, syscall.SIGSTOP)
	s.write(5, 10)
	command := s.begin("verify --repair --timeout 1h")
	command.WaitLog(t, time.Minute, bridgeIsAwaited)
	active.Kill(t)
	s.wantSuccess(command)
}

func TestCommandOutlastsABridgeThatCannotReachNATS(t *testing.T) {
	s := newAwaited(t, env.Options{})
	direct := s.Config
	proxy := testkit.NewProxy(t, s.NATS.Address())
	s.Config = strings.Replace(direct, s.NATS.Address(), proxy.Address(), 1)
	s.AwaitActive(t, s.startAsked())
	s.Config = direct
	proxy.Refuse()
	s.write(5, 10)
	command := s.begin("verify --timeout 1h")
	command.WaitLog(t, time.Minute, bridgeIsAwaited)
	proxy.Heal()
	s.wantSuccess(command)
}

func TestRepairOutlastsADuplicateWindowBeyondTheGrace(t *testing.T) {
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			s := newAwaited(t, env.Options{Mode: mode})
			s.editStream(func(i *jetstream.StreamInfo) { i.Config.Duplicates = 12 * time.Second })
			s.AwaitActive(t, s.startAsked())
			s.write(20, 10)
			s.AwaitAll(t, time.Minute)
			deleteEveryNth(t, s.System, 5)
			s.wantSuccess(s.begin("verify --repair"))
			wantEachRowOnce(t, s.System)
		})
	}
}

// A bridge whose sessions fail does not hold the slot, but the advice to start one would not help.
func TestVerifySaysWhyARunningBridgeDoesNotHoldTheSlot(t *testing.T) {
	s := newAwaited(t, env.Options{})
	bridge := s.startAsked()
	bridge.WaitReady(t, time.Minute)
	role := testkit.Value[string](t, s.URL, "SELECT usename::text FROM pg_stat_replication")
	testkit.Exec(t, s.URL, `ALTER ROLE "`+role+`" NOLOGIN; COMMIT; SELECT pg_terminate_backend(pid) FROM pg_stat_replication`)
	bridge.WaitLog(t, time.Minute, "not permitted to log in")
	s.write(1, 10)
	s.Env["TIDEGATE_POSTGRES_URL"] = s.URL
	s.wantEnd([]string{"verify --timeout 1h"}, "PostgreSQL refuses its login")
}
