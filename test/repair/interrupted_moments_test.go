package repair_test

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// moment is a point in the progress of a task.
type moment struct {
	name string
	// watch is called before the task begins. If it is nil, the moment is that of message.
	watch func(*interruptedCopy) (reached func() bool, release func())
	// message is the number of the message that is held on its way to NATS, so that the task cannot end before the moment is noticed. The
	// task is interrupted there at the latest. With 0, none is held.
	message int
}

var (
	midway       = moment{name: "the copy is under way"}
	earlyMoments = []moment{
		{name: "the checkpoint is written", watch: (*interruptedCopy).watchCheckpoint},
		{name: "a slot is being created", watch: (*interruptedCopy).watchSlotCreation},
		{name: "a usable slot is in use", watch: (*interruptedCopy).watchUsableSlot},
		midway, midway,
	}
	endOfPhase = moment{name: "the checkpoint has no phase any more", watch: (*interruptedCopy).watchEndOfPhase}
)

// drawMoments returns three to five moments. One of the first two is in the middle of the copy.
func (h *interruptedCopy) drawMoments() []moment {
	moments := make([]moment, 3+h.random.IntN(2))
	for i := range moments {
		moments[i] = earlyMoments[h.random.IntN(len(earlyMoments))]
	}
	moments[h.random.IntN(2)] = midway
	for i := range moments {
		moments[i].message = 1 + h.random.IntN(rowsToCopy/len(moments))
	}
	if h.random.IntN(2) == 0 { // only as the last, because it leaves little to interrupt
		moments = append(moments, endOfPhase)
	}
	return moments
}

// interruptAt begins the task, and ends its process at a moment.
func (h *interruptedCopy) interruptAt(at moment) {
	signal, sent := h.drawSignal(), 0
	hold := h.toNATS.HoldRequest(func(data []byte) bool {
		sent += bytes.Count(data, []byte("HPUB outbox."))
		return at.message > 0 && sent >= at.message
	})
	defer hold.Release()
	reached, release := hold.Reached, func() {}
	if at.watch != nil {
		reached, release = at.watch(h)
	}
	defer release()

	command := h.begin()
	h.await(at.name, func() bool { return reached() || hold.Reached() || command != nil && !command.Running() })
	if hold.Reached() && h.hasSlot(usableSlot) {
		h.app.awaitSlotOnlyEvents(h.t)
	}

	victim := command
	if command == nil {
		victim = h.bridges[max(0, slices.IndexFunc(h.bridges, func(p *testkit.Process) bool { return p.Running() && !p.IsStandby() }))]
	} else if !command.Running() {
		h.t.Logf("the command has ended before %s", at.name)
		h.wantSuccess(command)
		return
	}
	hold.Release() // first, or the held messages could arrive after those of a standby, and later than the duplicate window allows
	h.end(victim, signal)
	h.t.Logf("%s when %s: phase %q, %d messages", signal, at.name, h.checkpoint().Phase, stored(h.System))
}

func (h *interruptedCopy) watchCheckpoint() (reached func() bool, release func()) {
	before := h.checkpoint().text
	return func() bool { return h.checkpoint().text != before }, func() {}
}

// watchSlotCreation keeps a transaction open, for which the creation of any slot waits.
func (h *interruptedCopy) watchSlotCreation() (reached func() bool, release func()) {
	conn := testkit.Connect(h.t, h.URL)
	if _, err := conn.Exec(h.t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		h.t.Fatal(err)
	}
	return func() bool { return h.hasSlot("active AND confirmed_flush_lsn IS NULL") }, func() { _ = conn.Close(h.t.Context()) }
}

func (h *interruptedCopy) watchUsableSlot() (reached func() bool, release func()) {
	return func() bool { return h.hasSlot(usableSlot + " AND active") }, func() {}
}

func (h *interruptedCopy) watchEndOfPhase() (reached func() bool, release func()) {
	before := h.checkpoint().text
	return func() bool {
		now := h.checkpoint()
		return now.text != before && now.Phase == ""
	}, func() {}
}

// hasSlot reports whether a row of pg_replication_slots meets a condition.
func (h *interruptedCopy) hasSlot(condition string) bool {
	return testkit.Value[bool](h.t, h.URL, "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE "+condition+")")
}

type checkpointRecord struct {
	Phase  string
	exists bool
	text   string
}

func (h *interruptedCopy) checkpoint() checkpointRecord {
	c := checkpointRecord{text: h.Record(h.t, "tidegate", env.Source)}
	if c.exists = c.text != ""; c.exists {
		if err := json.Unmarshal([]byte(c.text), &c); err != nil {
			h.t.Fatal(err)
		}
	}
	return c
}
