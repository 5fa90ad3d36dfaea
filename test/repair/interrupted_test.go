package repair_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestInterruptedCopiesLoseNothing interrupts a first start or a recovery several times in a row, while an application writes rows and
// deletes some of them. The seed chooses the moments, the signals, the outboxes, slot.on_lost, and whether a standby runs. Six seeds in a
// row give each task every set of outboxes, with and without a standby. wantEventsOnceInOrder says when a history fails.
func TestInterruptedCopiesLoseNothing(t *testing.T) {
	first := numberFromEnv(t, "SEED", 1)
	for n := range numberFromEnv(t, "SEEDS", testkit.Repeats(1, 6)) {
		for i, task := range copyTasks {
			seed := first + n
			t.Run(fmt.Sprintf("%s-seed-%d", task.name, seed), func(t *testing.T) {
				t.Parallel()
				h := newInterruptedCopy(t, task, seed, uint64(i))
				task.prepare(h)
				for _, at := range h.drawMoments() {
					h.interruptAt(at)
				}
				h.finish()
				wantEventsOnceInOrder(t, h.JS, h.app.events())
			})
		}
	}
}

func numberFromEnv(t testing.TB, name string, otherwise int) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// copyTask is a state in which rows have to be published from their tables, and the command that does so.
type copyTask struct {
	name    string
	prepare func(*interruptedCopy)
	command string // empty if the bridge does the task
	onLost  bool   // the task needs slot.on_lost: replay
}

var copyTasks = []copyTask{
	{name: "first-start", prepare: (*interruptedCopy).fillOutboxes},
	{name: "lost-slot-recover", prepare: (*interruptedCopy).loseSlot, command: "recover --yes"},
	{name: "lost-slot-replay", prepare: (*interruptedCopy).loseSlot, command: "replay"},
	{name: "deleted-stream", prepare: (*interruptedCopy).deleteStream, command: "recover --yes"},
	{name: "restored-nats", prepare: (*interruptedCopy).restoreNATS, command: "recover --yes"},
	{name: "lost-slot-on-lost", prepare: (*interruptedCopy).loseSlot, onLost: true},
}

// rowsToCopy is how many rows a task has to publish from their tables, at least.
const rowsToCopy = 1200

// interruptedCopy is one history.
type interruptedCopy struct {
	*env.System
	t      *testing.T
	task   copyTask
	random *rand.Rand
	app    *deletingApp
	toNATS *testkit.Proxy // of all bridges and commands

	bridges   []*testkit.Process // one for each replica that is supervised during the task; nil before its first start
	restarted time.Time          // when supervise last started one
}

func newInterruptedCopy(t *testing.T, task copyTask, seed, number uint64) *interruptedCopy {
	h := &interruptedCopy{t: t, task: task, random: rand.New(rand.NewPCG(seed, number))}
	hasStandby := (seed+number)%2 == 0
	outboxes := [][]appOutbox{
		{{table: "outbox"}},
		{{table: "outbox"}, {table: "notices"}},
		{{table: "outbox"}, {table: "notices", keepsNoRow: !task.onLost}},
	}[(seed+number)%3]
	onLost := "stop"
	allowsReplay := !slices.ContainsFunc(outboxes, func(o appOutbox) bool { return o.keepsNoRow })
	if h.random.IntN(2) == 0 && allowsReplay || task.onLost {
		onLost = "replay"
	}
	t.Logf("SEED=%d: outboxes %+v, standby %t, slot.on_lost %s", seed, outboxes, hasStandby, onLost)

	o := env.Options{
		Config: copyConfig(outboxes, onLost),
		Setup:  "CREATE TABLE notices (LIKE outbox INCLUDING ALL)",
		Through: func(pg, nats string) (string, string) {
			h.toNATS, nats = testkit.ProxyURL(t, nats)
			return pg, nats
		},
	}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h.System = env.New(t, o)
	h.app = startDeletingApp(t, h.URL, outboxes, h.random.Uint64())
	if task.command == "" {
		h.bridges = append(h.bridges, nil)
	}
	if hasStandby {
		h.bridges = append(h.bridges, nil)
	}
	return h
}

// copyConfig has the shortest duplicate window, so that JetStream hides no repeat. Its budget is small, so that neither a held message nor
// the shutdown after SIGTERM lets a copy end.
func copyConfig(outboxes []appOutbox, onLost string) string {
	var entries []string
	for _, o := range outboxes {
		rows := "kept"
		if o.keepsNoRow {
			rows = "deleted"
		}
		entries = append(entries, fmt.Sprintf("{table: public.%s, kind: event, stream: OUTBOX, rows: %s}", o.table, rows))
	}
	return strings.NewReplacer(
		"duplicate_window: 2s", "duplicate_window: 100ms",
		"{table: public.outbox, kind: event, stream: OUTBOX}", strings.Join(entries, ", "),
	).Replace(env.Config) + "publish: {max_in_flight: 32, max_in_flight_bytes: 1MiB, max_row: 1MiB}\nslot: {snapshot: publish, on_lost: " + onLost + "}\n"
}

// fillOutboxes also leaves rows in an outbox with rows: deleted, because a first start publishes those too.
func (h *interruptedCopy) fillOutboxes() {
	h.app.writeMany(h.t, rowsToCopy, func(appOutbox) bool { return true })
}

func (h *interruptedCopy) loseSlot() {
	h.publishAndStop(100)
	h.app.writeMany(h.t, rowsToCopy, appOutbox.keepsRows)
	h.InvalidateSlot(h.t)
	h.app.noteIncident()
}

func (h *interruptedCopy) deleteStream() {
	h.publishAndStop(rowsToCopy)
	if err := h.JS.DeleteStream(h.t.Context(), env.Stream); err != nil {
		h.t.Fatal(err)
	}
	h.fillKeptSlot()
}

func (h *interruptedCopy) restoreNATS() {
	h.publishAndStop(100)
	backup := h.NATS.Backup(h.t)
	h.publishAndStop(rowsToCopy)
	h.NATS.Restore(h.t, backup)
	testkit.Eventually(h.t, time.Minute, func() bool { _, ok := h.Stored(); return ok }, "NATS answers again")
	h.fillKeptSlot()
}

// fillKeptSlot writes rows that are newer than those of the lost messages, and that both the slot and the tables have.
func (h *interruptedCopy) fillKeptSlot() {
	h.app.noteIncident()
	h.app.writeMany(h.t, 100, appOutbox.keepsRows)
	h.app.awaitSlotOnlyEvents(h.t)
}

// publishAndStop runs a bridge until it has published so many new rows. A bridge that is killed may have stored more than it has confirmed.
func (h *interruptedCopy) publishAndStop(rows int) {
	bridge := h.Start(h.t)
	h.app.writeMany(h.t, rows, appOutbox.keepsRows)
	testkit.Eventually(h.t, time.Minute, func() bool { return h.checkpoint().exists && h.checkpoint().Phase == "" }, "the first start is complete")
	h.AwaitConfirmed(h.t, time.Minute)
	h.end(bridge, h.drawSignal())
	h.AwaitSessionsEnded(h.t)
}

func (h *interruptedCopy) drawSignal() syscall.Signal {
	return []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[h.random.IntN(2)]
}

func (h *interruptedCopy) end(p *testkit.Process, signal syscall.Signal) {
	if p.Running() {
		_ = syscall.Kill(p.PID(), signal) // it may just have ended
	}
	p.Wait(h.t, time.Minute)
}

// restartPause keeps a bridge that refuses each start from taking a whole core.
const restartPause = 500 * time.Millisecond

// supervise starts the bridges that do not run, whatever their exit codes were, as Kubernetes does.
func (h *interruptedCopy) supervise() {
	for i, bridge := range h.bridges {
		if (bridge == nil || !bridge.Running()) && time.Since(h.restarted) > restartPause {
			defer func() { h.restarted = time.Now() }()
			h.bridges[i] = h.Launch(h.t)
		}
	}
}

// begin starts the task's command, and returns nil if it has none.
func (h *interruptedCopy) begin() *testkit.Process {
	if _, exists := h.Stored(); exists {
		testkit.AwaitForgottenIDs(h.t, h.JS, env.Stream)
	}
	h.restarted = time.Time{}
	h.supervise()
	if h.task.command == "" {
		return nil
	}
	return h.Program.Start(h.t, testkit.Call{Args: strings.Fields(h.task.command), Config: h.Config})
}

// finish lets the task end undisturbed, and a bridge publish the rest.
func (h *interruptedCopy) finish() {
	if command := h.begin(); command != nil {
		h.await("the command ends", func() bool { return !command.Running() })
		h.wantSuccess(command)
	}
	if len(h.bridges) == 0 {
		h.bridges = append(h.bridges, nil)
	}
	h.await("the checkpoint has no phase", func() bool { return h.checkpoint().exists && h.checkpoint().Phase == "" })

	h.app.stop(h.t)
	end := testkit.Value[string](h.t, h.URL, "SELECT pg_current_wal_insert_lsn()::text")
	h.await("all rows are confirmed", func() bool {
		return h.hasSlot("slot_name = 'tidegate' AND confirmed_flush_lsn >= '"+end+"'") && h.checkpoint().Phase == ""
	})
}

// wantSuccess also accepts a recovery that has left the replay to a standby, as slot.on_lost: replay lets it.
func (h *interruptedCopy) wantSuccess(command *testkit.Process) {
	h.t.Helper()
	code := command.Wait(h.t, time.Minute)
	standbyReplays := len(h.bridges) > 0 && strings.Contains(h.Config, "on_lost: replay")
	yields := standbyReplays && code == 3 && strings.Contains(command.Log(), "wait for the process that holds slot")
	if code != 0 && !yields {
		h.t.Errorf("%s exited with code %d:\n%s", h.task.command, code, command.Log())
	}
}

// await waits for a condition, and supervises the bridges meanwhile.
func (h *interruptedCopy) await(what string, condition func() bool) {
	h.t.Helper()
	testkit.Eventually(h.t, time.Minute, func() bool {
		h.supervise()
		return condition()
	}, "%s", what)
}
