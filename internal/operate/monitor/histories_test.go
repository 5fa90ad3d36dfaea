package monitor

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// trouble is something that a person has to hear of.
type trouble struct {
	name string
	// says is in the chat, and in tidegate status, once it has been in sight for so many minutes.
	says    string
	minutes time.Duration
	// hiddenBy has what takes it out of sight.
	hiddenBy            []string
	critical, needsSlot bool
}

var (
	hideBridge = []string{bridgeDown, deployment, natsDown, wrongBridge}
	hideServer = []string{postgresDown, wrongServer}

	troubles = []trouble{
		{name: natsDown, says: "cannot reach NATS", minutes: 3, hiddenBy: []string{bridgeDown, deployment}, critical: true},
		{name: bridgeDown, says: "No bridge", minutes: 8, hiddenBy: hideServer, critical: true},
		{name: postgresDown, says: "PostgreSQL cannot be read", minutes: 3, critical: true},
		{name: wrongServer, says: "connected to a standby", minutes: 3, hiddenBy: []string{postgresDown}, critical: true, needsSlot: true},
		{name: allParked, says: "none is stored", minutes: 13, hiddenBy: hideBridge, critical: true},
		{name: gapOpen, says: "Events may be missing", minutes: 3, hiddenBy: hideBridge, critical: true},
		{name: failedEvent, says: "failed on 1 event", minutes: 16, hiddenBy: hideBridge},
		{name: deadConsumer, says: "it is not running", minutes: 16, hiddenBy: hideBridge},
		{name: badArchiver, says: "fails, and retains 401 MiB", minutes: 16, hiddenBy: hideServer},
		{name: idleSlot, says: "Slot replica retains", minutes: 36, hiddenBy: hideServer},
		{name: lostSlot, says: "Slot archive of another program is lost", minutes: 1, hiddenBy: hideServer},
		{name: openWriter, says: "pid 4711", minutes: 36, hiddenBy: append([]string{natsDown, bridgeDown}, hideServer...), needsSlot: true},
	}
)

// A history is calm at its beginning, and from calmFrom on.
const (
	calmFrom    = 5 * time.Hour
	historyEnds = calmFrom + 80*time.Minute
)

// TestEveryLastingTroubleIsToldAndNoneIsResolvedEarly lets up to three troubles come and go, among restarts and imports.
func TestEveryLastingTroubleIsToldAndNoneIsResolvedEarly(t *testing.T) {
	seeds := uint64(testkit.Repeats(30, 500))
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { newOracle(t, seed).run() })
		})
	}
}

// oracle plays a history, and compares the chat with what is really wrong.
type oracle struct {
	world
	t       *testing.T
	tracked []*tracked
	// switches has what begins or ends at each time.
	switches map[time.Duration][]string

	room         *chat.Chat
	posts        int
	isOpen       bool
	troubledAt   time.Time
	monitorBegan time.Time
}

// tracked is the course of one trouble.
type tracked struct {
	trouble
	// hiddenAt and absentAt are the last times at which it was out of the monitor's sight, and at which the monitor saw that it was not there.
	hiddenAt, absentAt, presentAt time.Time
	// told means that the open alert has named it, and due that this monitor has seen it last.
	told, due bool
}

func newOracle(t *testing.T, seed uint64) *oracle {
	r := rand.New(rand.NewPCG(seed, 0))
	text := fmt.Sprintf("{postgres: {url: 'postgres://127.0.0.1/app'}, source: {kind: %s}, monitor: {wal_limit: %dGiB, interval: 20s}}",
		[]string{"wal", "wal", "poll"}[r.IntN(3)], r.IntN(2))
	cfg, _, err := config.Load(config.Options{Text: text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	o := &oracle{t: t, room: chat.New(t), switches: map[time.Duration][]string{}}
	o.world = world{config: cfg, began: map[string]time.Time{}, restarts: map[string]decoder.LSN{}, wal: 1 << 30, bridgeBegan: time.Now()}

	plan := func(name string, longest, longestPause int) {
		for at := 10 + r.IntN(longestPause); at+longest < int(calmFrom.Minutes()); at += 6 + r.IntN(longestPause) {
			for _, step := range []int{0, 1 + r.IntN(longest)} {
				at += step
				o.switches[time.Duration(at)*time.Minute] = append(o.switches[time.Duration(at)*time.Minute], name)
			}
		}
	}
	plan(deployment, 1, 120)
	plan(wrongBridge, 20, 200)
	plan(monitorRestart, 1, 300)
	plan(bulkImport, 1, 200)
	for _, i := range r.Perm(len(troubles))[:min(seed%8, 3)] {
		if in := troubles[i]; !in.needsSlot || !cfg.Polls() {
			plan(in.name, 3*int(in.minutes)+10, 45)
			o.tracked = append(o.tracked, &tracked{trouble: in})
		}
	}
	return o
}

func (o *oracle) run() {
	var (
		monitor observer
		alerter *alert.Alerter
	)
	bridge, ticks := o.newObserver(), time.Tick(o.config.Monitor.Interval)
	for began := time.Now(); time.Since(began) < historyEnds; <-ticks {
		for _, name := range o.switches[time.Since(began)] {
			o.toggle(name)
		}
		v, answer := o.view(), o.answer()
		if answer == nil {
			bridge = o.newObserver()
		}
		status := bridge.status(bridge.check(&o.world, v, answer))

		if alerter == nil || o.has(monitorRestart) {
			monitor, alerter = o.newObserver(), alert.New(o.room.Options())
			o.monitorBegan, o.isOpen = time.Now(), false
			go alerter.Run(o.t.Context())
		}
		if o.has(wrongServer) {
			v = &slotmonitor.View{At: v.At, WAL: v.WAL, Keep: v.Keep, Standby: true}
		}
		if o.has(wrongBridge) && !o.has(bridgeDown, natsDown) {
			answer = &bridgestatus.Status{Bridge: slotmonitor.Bridge{Role: "standby", Ready: true}}
		}
		if findings, judged := monitor.judge.Findings(monitor.check(&o.world, v, answer)); judged {
			alerter.Observe(findings)
		}

		synctest.Wait()
		o.compare(status, alerter.State())
	}

	if o.isOpen || !alerter.State().OK {
		o.t.Error("all is well, but the alert is open")
	}
}

func (o *oracle) toggle(name string) {
	o.t.Log(time.Now().UTC().Format(time.TimeOnly), name, !o.has(name))
	if o.has(name) {
		delete(o.began, name)
	} else {
		o.began[name] = time.Now()
	}
}

// compare checks all answers at one moment.
func (o *oracle) compare(status string, alertz alert.State) {
	for _, in := range o.tracked {
		o.track(in)
	}
	for _, post := range o.room.Posts()[o.posts:] {
		o.posts++
		o.read(post.Text)
	}

	for _, in := range o.tracked {
		lasted := in.minutes * time.Minute
		isOldLoss := in.name == lostSlot && in.absentAt.Before(o.monitorBegan)
		isDue := time.Since(in.hiddenAt) > lasted && time.Since(in.absentAt) > lasted && !isOldLoss
		in.due = in.due || isDue

		switch knowable := in.name != wrongServer && (lasted < 20*time.Minute || time.Since(o.bridgeBegan) > lasted); {
		case isDue && !in.told:
			o.t.Fatal("the chat has not heard: ", in.name)
		case isDue && knowable && !strings.Contains(status, in.says):
			o.t.Fatalf("status does not say: %s\n%s", in.name, status)
		case in.due && in.critical && alertz.OK:
			o.t.Fatal("the ping goes on: ", in.name)
		}
	}
	if !alertz.OK && len(alertz.Findings) == 0 {
		o.t.Fatal("/alertz fails without a finding")
	}
}

func (o *oracle) track(in *tracked) {
	now := time.Now()
	hidden := o.has(in.hiddenBy...)
	if hidden || o.has(monitorRestart) {
		in.hiddenAt = now
	}
	if o.has(in.name) || (hidden && in.told) {
		in.presentAt, o.troubledAt = now, now
	} else if !hidden {
		in.absentAt = now
	}

	in.due = in.due && o.has(in.name) && !o.has(monitorRestart)
	if time.Since(in.presentAt) > 31*time.Minute { // If it returns, that is another incident.
		in.told = false
	}
}

// read checks a message of the chat.
func (o *oracle) read(text string) {
	o.t.Log(time.Now().UTC().Format(time.TimeOnly), text)
	resolved, downgraded := strings.HasPrefix(text, "RESOLVED"), strings.Contains(text, "What was critical is resolved")
	o.isOpen = !resolved
	if !resolved && time.Since(o.troubledAt) > 31*time.Minute {
		o.t.Fatal("a false alarm")
	}
	if strings.Contains(text, chat.Secret) {
		o.t.Fatal("the message quotes an error")
	}

	for _, in := range o.tracked {
		if resolved || (downgraded && in.critical) {
			in.told = false
			if in.due {
				o.t.Fatal("called resolved: ", in.name)
			}
		}
		in.told = in.told || (!resolved && strings.Contains(text, in.says))
	}
}
