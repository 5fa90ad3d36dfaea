package monitor

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The things that can happen in a world.
const (
	natsDown     = "NATS is down"
	bridgeDown   = "the bridge is down"
	postgresDown = "PostgreSQL is down"
	allParked    = "every row is parked"
	gapOpen      = "a gap is open"
	failedEvent  = "an event has failed"
	deadConsumer = "the consumer is dead"
	badArchiver  = "the archiver fails"
	idleSlot     = "another slot is not read"
	lostSlot     = "another slot is lost"
	openWriter   = "a transaction stays open"
	wrongServer  = "the monitor reaches a standby of PostgreSQL"

	deployment     = "the bridge restarts"
	wrongBridge    = "the monitor reaches a standby of the bridge"
	monitorRestart = "the monitor restarts"
	bulkImport     = "an import writes WAL"
)

// world is a source whose database has a replica, and is quiet apart from bursts.
type world struct {
	config *config.Config
	// began has what is happening now.
	began map[string]time.Time

	wal         decoder.LSN
	restarts    map[string]decoder.LSN
	bridgeBegan time.Time
}

func (w *world) has(oneOf ...string) bool {
	return slices.ContainsFunc(oneOf, func(name string) bool { return !w.began[name].IsZero() })
}

// view lets time pass for the primary, and returns what it shows.
func (w *world) view() *slotmonitor.View {
	now := time.Now()
	for _, name := range []string{bulkImport, idleSlot, openWriter} {
		if w.began[name].Equal(now) {
			w.wal += 900 << 20
		}
	}
	v := &slotmonitor.View{At: now, WAL: w.wal, Keep: slotmonitor.Unlimited()}

	add := func(name, kind string, read, held bool) {
		s := slotmonitor.Slot{Name: name, Type: kind, Confirmed: w.wal, WALStatus: "reserved", Safe: slotmonitor.Unlimited()}
		if read {
			s.Holder = &slotmonitor.Holder{PID: 7}
		}
		if (read && !held) || w.restarts[name] == 0 {
			w.restarts[name] = w.wal
		}
		s.Restart = w.restarts[name]
		v.Slots = append(v.Slots, s)
	}
	add("archive", "physical", true, false)
	add("replica", "physical", !w.has(idleSlot), false)
	if !w.config.Polls() {
		add("tidegate", "logical", !w.has(bridgeDown, deployment), w.has(natsDown, openWriter))
	}

	if w.has(lostSlot) {
		v.Slots[0] = slotmonitor.Slot{Name: "archive", WALStatus: "lost"}
	}
	if w.has(openWriter) {
		v.Open = []slotmonitor.Open{{Blocker: slot.Blocker{PID: 4711, User: "shop", State: "idle in transaction"}, Since: w.began[openWriter]}}
	}
	if w.has(badArchiver) {
		v.Archiver = &slotmonitor.Archiver{Retained: 401 << 20}
	}
	return v
}

// answer returns what the active bridge says, or nil.
func (w *world) answer() *bridgestatus.Status {
	if w.has(bridgeDown, deployment) {
		w.bridgeBegan = time.Now()
		return nil
	}
	uptime := time.Since(w.bridgeBegan)
	a := &bridgestatus.Status{Bridge: slotmonitor.Bridge{Role: "active", Ready: true}, Uptime: slotmonitor.Number(uptime.Seconds())}

	b := &a.Bridge
	if w.has(natsDown) {
		b.NATSDown, b.Problems = chat.Secret, []health.Problem{{What: health.ProblemNATS, Why: chat.Secret}}
		return a
	}
	if w.has(gapOpen) {
		b.Degraded = []health.Problem{{What: health.ProblemGap, Why: chat.Secret}}
	}
	if lasted := time.Since(w.began[allParked]); w.has(allParked) {
		const rowEvery = 10 * time.Minute
		b.Parked = 1 + int(lasted/rowEvery)
		b.OnlyParking = slotmonitor.Number(min(lasted, uptime).Truncate(rowEvery).Seconds())
		b.NoneStored = uptime < lasted
	}

	c := &consumers.Consumer{Identity: consumers.Identity{Name: "shipping", Kind: consumers.Inbox}, Level: consumers.OK}
	if w.has(failedEvent) {
		c.Level, c.Failing = consumers.Warn, 1
	}
	if w.has(deadConsumer) {
		c.Level, c.State, c.Oldest = consumers.Warn, consumers.Stopped, w.began[deadConsumer]
	}
	a.Consumers = (&consumers.Report{At: time.Now(), Consumers: []*consumers.Consumer{c}}).Digest()
	return a
}

// observer is a process that looks at a world.
type observer struct {
	series slotmonitor.Series
	judge  *Judge
}

func (w *world) newObserver() observer {
	o := bridgestatus.MonitorOptions(w.config, nil)
	return observer{slotmonitor.NewSeries(o), NewJudge(w.config, o.Limits)}
}

func (o observer) check(w *world, v *slotmonitor.View, answer *bridgestatus.Status) Check {
	if w.has(postgresDown) {
		return Check{Answer: answer, Err: errors.New(chat.Secret)}
	}
	var b *slotmonitor.Bridge
	if answer != nil {
		b = &answer.Bridge
	}

	own, server := o.series.Add(v, b)
	c := Check{Answer: answer, Server: server, Slots: server.OtherSlots}
	if !w.config.Polls() {
		c.Slots = append([]slotmonitor.Report{own}, c.Slots...)
		return c
	}
	c.Backlog = &slotmonitor.Backlog{}
	if w.has(bridgeDown) {
		c.Backlog.Rows, c.Backlog.Age = 1, slotmonitor.Number(time.Since(w.began[bridgeDown]).Seconds())
	}
	return c
}

// status returns the findings that tidegate status has for a check.
func (o observer) status(c Check) string {
	var text strings.Builder
	for _, found := range condition.ByUrgency(new(o.judge.Facts(c))) {
		text.WriteString(found.Title + " " + found.Why + "\n")
	}
	if c.Answer != nil {
		fmt.Fprint(&text, c.Answer.Consumers)
	}
	return text.String()
}
