package slotmonitor

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/slot"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

const mib = 1 << 20

// trace returns a history with one sample every ten seconds.
func trace(d time.Duration, at func(second float64) (wal, restart float64), holder *Holder) *History {
	h := &History{}
	for s := 0.0; s <= d.Seconds(); s += 10 {
		wal, restart := at(s)
		h.Add(noon.Add(time.Duration(s)*time.Second), decoder.LSN(1<<40+wal), &Slot{Restart: decoder.LSN(1<<40 + restart), Holder: holder, Spilled: Unknown()})
	}
	return h
}

func TestGrowthIsMeasuredOnRetainedWAL(t *testing.T) {
	held := &Holder{PID: 7}
	for name, c := range map[string]struct {
		h           *History
		short, long float64 // MiB per second
	}{
		"no reader": {trace(2*time.Hour, func(s float64) (float64, float64) { return s * mib, 0 }, nil), 1, 1},
		"the rate has changed": {trace(2*time.Hour, func(s float64) (float64, float64) {
			return max(0, s-6900)*mib + s*mib, 0
		}, nil), 2, 1 + 300.0/3600},
		"a reader that keeps up, in steps": {trace(2*time.Hour, func(s float64) (float64, float64) {
			return s * mib, math.Floor(s/30)*30*mib - 5*mib
		}, held), 0, 0},
		"a reader that falls behind": {trace(2*time.Hour, func(s float64) (float64, float64) { return 3 * s * mib, 2 * s * mib }, held), 1, 1},
		"a reader held back by an open transaction": {trace(2*time.Hour, func(s float64) (float64, float64) {
			return s * mib, min(s, 7000) * mib
		}, held), 1, 1},
		"a reader that catches up": {trace(2*time.Hour, func(s float64) (float64, float64) { return 2 * s * mib, -14400*mib + 4*s*mib }, held), -2, -2},
	} {
		for window, want := range map[time.Duration]float64{shortWindow: c.short, longWindow: c.long} {
			if got := float64(c.h.Growth(window)) / mib; math.Abs(got-want) > 0.15 {
				t.Errorf("%s: over %s it grows by %.3f MiB a second, want %.3f", name, window, got, want)
			}
		}
	}
}

func TestGrowthIsUnknownBeforeTheSecondSample(t *testing.T) {
	if g := trace(0, func(float64) (float64, float64) { return 0, 0 }, nil).Growth(shortWindow); g.Known() {
		t.Error(g)
	}
}

func TestGrowthIsUnknownJustAfterALostSlotIsReplaced(t *testing.T) {
	h := &History{}
	h.Add(noon, mib, &Slot{})
	h.Add(noon.Add(time.Minute), mib, &Slot{Restart: mib, Holder: &Holder{PID: 7}})
	if samples := known(h.Growth(shortWindow)); len(samples) > 0 {
		t.Errorf("the metric has %v", samples)
	}
}

func TestHistoryIsLimitedToAnHour(t *testing.T) {
	h := trace(5*time.Hour, func(s float64) (float64, float64) { return s, 0 }, nil)
	if n := len(h.points); n < 360 || n > 361 {
		t.Errorf("%d samples are kept", n)
	}
}

func TestForecastUsesTheFasterGrowth(t *testing.T) {
	inf := Unlimited()
	for _, c := range []struct{ safe, short, long, want Number }{
		{100, 2, 1, 50},
		{100, 1, 2, 50},
		{100, -5, 1, 100},
		{100, 0, 0, inf},
		{100, -1, Unknown(), inf},
		{inf, 5, 5, inf},
		{0, 0, 0, 0},
		{-5, 1, 1, 0},
		{100, Unknown(), Unknown(), inf},
	} {
		if got := ETA(c.safe, c.short, c.long); got != c.want {
			t.Errorf("%v at %v and %v: %v, want %v", c.safe, c.short, c.long, got, c.want)
		}
	}
	if ETA(Unknown(), 1, 1).Known() {
		t.Error("a forecast from an unknown size")
	}
}

func TestInactiveTimeStartsWhenTheReaderLeaves(t *testing.T) {
	h := &History{}
	h.Add(noon, 0, &Slot{Holder: &Holder{}})
	h.Add(noon.Add(time.Minute), 0, &Slot{})
	h.Add(noon.Add(3*time.Minute), 0, &Slot{})
	if d := h.inactive(noon.Add(3 * time.Minute)); d != 2*time.Minute || !h.idleSinceKnown {
		t.Error(d)
	}
	h.Add(noon.Add(4*time.Minute), 0, &Slot{InactiveSince: noon.Add(-time.Hour)}) // the time that the server reports takes precedence
	if d := h.inactive(noon.Add(4 * time.Minute)); d != 64*time.Minute {
		t.Error(d)
	}
	h.Add(noon.Add(5*time.Minute), 0, &Slot{Holder: &Holder{}})
	if d := h.inactive(noon.Add(5 * time.Minute)); d != 0 {
		t.Error(d)
	}
}

// PostgreSQL 17 reports since when a slot has been inactive. That time does not count as observed.
func TestForecastNeedsAMinuteOfSamplesForAnInactiveSlot(t *testing.T) {
	h, slot := &History{}, &Slot{InactiveSince: noon.Add(-time.Hour)}
	for _, c := range []struct {
		after   time.Duration
		settled bool
	}{{0, false}, {time.Second, false}, {time.Minute, true}} {
		h.Add(noon.Add(c.after), 0, slot)
		if got := h.settled(noon.Add(c.after)); got != c.settled {
			t.Errorf("after %s settled is %v", c.after, got)
		}
	}
}

var limits = Limits{
	Warn:     Bound{Used: .5, ETA: 24 * time.Hour, Age: time.Minute},
	Critical: Bound{Used: .8, ETA: 4 * time.Hour, Age: 15 * time.Minute, Inactive: 5 * time.Minute},
}

func TestEachThresholdSetsItsLevel(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(*Report)
		settled bool
		want    Level
		why     string
	}{
		{"healthy", func(*Report) {}, true, OK, ""},
		{"no limit", func(r *Report) { r.Used, r.Safe, r.ETA = Unknown(), Unlimited(), Unlimited() }, true, OK, ""},
		{"half is used", func(r *Report) { r.Used = .5 }, true, Warn, "50% of"},
		{"less than half", func(r *Report) { r.Used = .49 }, true, OK, ""},
		{"most is used", func(r *Report) { r.Used = .8 }, true, Critical, "80% of"},
		{"a day is left", func(r *Report) { r.ETA = 86400 }, true, Warn, "in 24h00m"},
		{"hours are left", func(r *Report) { r.ETA = 4 * 3600 }, true, Critical, "in 4h00m"},
		{"hours are left, observed only briefly", func(r *Report) { r.ETA = 60 }, false, OK, ""},
		{"a row is a minute old", func(r *Report) { r.Backlog = &Backlog{Rows: 1, Age: 60} }, true, Warn, "1m00s old"},
		{"a row is a quarter of an hour old", func(r *Report) { r.Backlog = &Backlog{Rows: 1, Age: 900} }, true, Critical, "15m00s old"},
		{"the age is unknown", func(r *Report) { r.Backlog = &Backlog{Rows: Unknown(), Age: Unknown()} }, true, OK, ""},
		{"no reader", func(r *Report) { r.Inactive = 300 }, true, Critical, "the slot has been inactive for 5m00s"},
		{"unreserved", func(r *Report) { r.WALStatus = "unreserved" }, true, Critical, "next checkpoint"},
		{"lost", func(r *Report) { r.WALStatus = "lost" }, true, Lost, "removed"},
		{"invalidated", func(r *Report) { r.Invalid = "idle_timeout" }, true, Lost, "idle_timeout; raise idle_replication_slot_timeout"},
		{"gone", func(r *Report) { r.Exists = false }, true, Critical, "does not exist"},
	} {
		r := Report{Exists: true, WALStatus: "reserved", Used: .1, LimitFrom: "max_slot_wal_keep_size", ETA: Unlimited(), Inactive: 0}
		c.change(&r)
		level, reasons := limits.Judge(&r, c.settled)
		if level != c.want || !strings.Contains(strings.Join(reasons, "; "), c.why) || (level == OK) != (len(reasons) == 0) {
			t.Errorf("%s: %s %q, want %s", c.name, level, reasons, c.want)
		}
	}
}

// The server keeps whole WAL segments, so the safe size that it reports and the retained size do not add up to the limit.
func TestServerWALLimitOverridesTheConfiguredOne(t *testing.T) {
	for _, c := range []struct {
		name                 string
		keep, safe, retained Number
		walLimit             int64
		wantSafe, wantUsed   Number
		from                 string
	}{
		{"server", 64 * mib, 40 * mib, 32 * mib, 1 << 40, 40 * mib, .5, "max_slot_wal_keep_size"},
		{"server, nearly over", 64 * mib, 4 * mib, 50 * mib, 0, 4 * mib, .9375, "max_slot_wal_keep_size"},
		{"server, over", 64 * mib, -mib, 80 * mib, 0, -mib, 1.25, "max_slot_wal_keep_size"},
		{"none", Unlimited(), Unlimited(), 64 * mib, 0, Unlimited(), Unknown(), ""},
		{"configured", Unlimited(), Unlimited(), 30 * mib, 100 * mib, 70 * mib, .3, "monitor.wal_limit"},
		{"configured, over", Unlimited(), Unlimited(), 200 * mib, 100 * mib, 0, 2, "monitor.wal_limit"},
	} {
		r := Report{Retained: c.retained}
		Limits{WALLimit: c.walLimit}.setLimitAndUsage(&r, c.keep, c.safe)
		if r.Safe != c.wantSafe || r.LimitFrom != c.from || c.wantUsed.Known() && math.Abs(float64(r.Used-c.wantUsed)) > 1e-9 {
			t.Errorf("%s: %+v", c.name, r)
		}
	}
}

func TestUsedAndLeftWALAddUpToTheLimit(t *testing.T) {
	for _, c := range []struct {
		keep, safe, retained Number
		want                 string
	}{
		{256 * mib, 48 * mib, 218 * mib, "85% of 256 MiB (max_slot_wal_keep_size), 38 MiB left"},
		{256 * mib, 8 * mib, 261 * mib, "102% of 256 MiB (max_slot_wal_keep_size), nothing left"},
		{200 * mib, 20 * mib, 174 * mib, "90% of 200 MiB (max_slot_wal_keep_size) as PostgreSQL counts it, in whole segments, 20 MiB left"},
		{256 * mib, Unknown(), Unknown(), "the limit is 256 MiB (max_slot_wal_keep_size)"},
	} {
		r := Report{Retained: c.retained}
		Limits{}.setLimitAndUsage(&r, c.keep, c.safe)
		got := r.LimitText()
		if got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// facts returns the facts of a bridge that is behind, but otherwise healthy.
func facts() Facts {
	s := Slot{Name: "tidegate", Type: "logical", Plugin: "pgoutput", Confirmed: 2000 * mib, Restart: 1990 * mib, WALStatus: "extended", Holder: &Holder{PID: 7}, SenderSeen: true, SenderWaitType: "Activity"}
	v := &View{At: noon, Version: 170000, WAL: 3000 * mib, Slots: []Slot{s}}
	return Facts{
		View: v, Slot: &v.Slots[0], Mine: true, Confirming: true,
		Report: &Report{Slot: "tidegate", Retained: 1010 * mib, Unconfirmed: 1000 * mib},
		Bridge: &Bridge{At: noon, Role: "active", Stage: StageDecode},
	}
}

func TestEachCauseIsReported(t *testing.T) {
	problem := func(what, why string) func(*Facts) {
		return func(f *Facts) { f.Bridge.Problems = []health.Problem{{What: what, Why: why}} }
	}
	open := func(b slot.Blocker, age time.Duration) func(*Facts) {
		return func(f *Facts) { f.View.Open = []Open{{b, noon.Add(-age)}} }
	}
	release := func(f *Facts) { f.Slot.Holder = nil }
	for _, c := range []struct {
		name   string
		change []func(*Facts)
		kind   Kind // "": no cause
		want   string
	}{
		{"healthy", nil, "", ""},
		{"no slot", []func(*Facts){func(f *Facts) { f.Slot = nil }}, "", ""},
		{"drift", []func(*Facts){release, func(f *Facts) { f.Drift, f.Bridge = "check publication tidegate: it does not exist", nil }}, CauseDrift, "drift: check publication tidegate: it does not exist"},
		{"bridge down", []func(*Facts){release, func(f *Facts) { f.Bridge, f.Report.Inactive = nil, 90 }}, CauseBridgeDown, "bridge down: the slot has been inactive for 1m30s"},
		{"bridge down, duration unknown", []func(*Facts){release, func(f *Facts) { f.Bridge, f.Report.Inactive = nil, Unknown() }}, CauseBridgeDown, "bridge down: the slot is inactive"},
		{"another program's slot", []func(*Facts){release, func(f *Facts) { f.Bridge, f.Mine, f.Report.Inactive = nil, false, 90 }}, CauseUnread, "the slot has been inactive for 1m30s"},
		{"no session", []func(*Facts){release, problem(health.ProblemSession, "connection refused")}, CauseNoSession, "connection refused"},
		{"between two sessions", []func(*Facts){release, func(f *Facts) { f.Report.Inactive = 3 }}, "", ""},
		{"NATS down", []func(*Facts){func(f *Facts) { f.Bridge.NATSDown = "EOF" }}, CauseNATSDown, "NATS down: EOF"},
		{"NATS down from the start", []func(*Facts){release, problem(health.ProblemNATS, "no servers available")}, CauseNATSDown, "no servers available"},
		{"slow sink", []func(*Facts){func(f *Facts) { f.Bridge.Stage, f.Bridge.Rows, f.Bridge.Rate = StagePublish, 4096, 12 }}, CauseSlow, "stage publish: 4096 rows waiting, 12 rows/s"},
		{"slow sink, budget full", []func(*Facts){func(f *Facts) { f.Bridge.Stage, f.Bridge.Paused, f.Bridge.Budget = StagePublish, true, 64*mib }}, CauseSlow, "the memory budget of 64 MiB is full"},
		{"slow look-ups", []func(*Facts){func(f *Facts) { f.Bridge.Stage = StageLookup }}, CauseSlow, "stage lookup"},
		{"stream full", []func(*Facts){problem(health.ProblemPublish, "the stream does not accept messages: stream_full")}, CauseSlow, "publish: the stream does not accept messages"},
		{"busy and up to date", []func(*Facts){func(f *Facts) { f.Bridge.Stage, f.Report.Unconfirmed = StagePublish, mib }}, "", ""},
		{"the database's clock is ahead", []func(*Facts){func(f *Facts) { f.Bridge.At = noon.Add(-time.Hour) }}, "", ""},
		{"hung pipeline", []func(*Facts){func(f *Facts) { f.Bridge.Silent = 60 }}, CauseSlow, "has not responded for 1m00s"},
		{"budget, one hot aggregate", []func(*Facts){func(f *Facts) {
			f.Bridge.Paused, f.Bridge.Rows, f.Bridge.HotRows, f.Bridge.Bytes, f.Bridge.Budget = true, 1000, 900, 64*mib, 64*mib
		}}, CausePaused, "900 of them belong to one aggregate"},
		{"commit waits, by the bridge", []func(*Facts){problem(health.ProblemLookup, "commit of xid 731 waits for a synchronous standby"), func(f *Facts) {
			f.View.SynchronousStandbys, f.Bridge.Problems[0].Cause = "s1", health.CauseCommitWaits
		}}, CauseCommitWaits, "xid 731 waits for a synchronous standby (synchronous_standby_names = s1)"},
		{"commit waits, by the server", []func(*Facts){func(f *Facts) { f.View.Waiting = []Committer{{99, noon.Add(-20 * time.Second)}} }}, CauseCommitWaits, "commit of pid 99 has waited for a synchronous standby for 20s"},
		{"commit has waited only briefly", []func(*Facts){func(f *Facts) { f.View.Waiting = []Committer{{99, noon.Add(-time.Second)}} }}, "", ""},
		{"standby slot unread", []func(*Facts){func(f *Facts) {
			f.Slot.Failover, f.View.WaitedSlots = true, []string{"s1"}
			f.View.Slots = append(f.View.Slots, Slot{Name: "s1", Type: "physical"})
		}}, CauseSyncSlots, "slot s1 is inactive"},
		{"standby slot missing", []func(*Facts){func(f *Facts) { f.Slot.Failover, f.View.WaitedSlots = true, []string{"s1"} }}, CauseSyncSlots, "slot s1 does not exist"},
		{"standby slot behind", []func(*Facts){func(f *Facts) {
			f.Slot.Failover, f.View.WaitedSlots, f.Slot.SenderWait = true, []string{"s1"}, "WaitForStandbyConfirmation"
			f.View.Slots = append(f.View.Slots, Slot{Name: "s1", Type: "physical", Holder: &Holder{}})
		}}, CauseSyncSlots, "the standby is behind"},
		{"standby slots, no failover slot", []func(*Facts){func(f *Facts) { f.View.WaitedSlots = []string{"s1"} }}, "", ""},
		{"huge transaction, spilling", []func(*Facts){func(f *Facts) {
			f.Confirming, f.Spilling = false, true
			f.Report.Spill = &Spill{Files: Unknown(), Written: 300 * mib}
		}}, CauseHuge, "300 MiB written"},
		{"spill files are read back", []func(*Facts){func(f *Facts) {
			f.Slot.SenderWaitType = ""
			f.Report.Unconfirmed = 100
			f.Report.Spill = &Spill{Files: 300 * mib}
		}}, CauseHuge, "spill files, 300 MiB"},
		{"spill files of unknown size are read back", []func(*Facts){func(f *Facts) { f.Slot.SenderWait = "ReorderBufferRead" }}, CauseHuge, "spill files"},
		{"spill files delay nothing", []func(*Facts){func(f *Facts) { f.Report.Spill = &Spill{Files: mib} }}, "", ""},
		{"huge transaction, working", []func(*Facts){func(f *Facts) { f.Confirming, f.Slot.SenderWaitType = false, "" }}, CauseHuge, "busy but sends nothing"},
		{"walsender waits for the bridge", []func(*Facts){func(f *Facts) { f.Confirming, f.Slot.SenderWaitType = false, "Client" }}, "", ""},
		{"walsender cannot be seen", []func(*Facts){func(f *Facts) { f.Confirming, f.Slot.SenderWaitType, f.Slot.SenderSeen = false, "", false }}, "", ""},
		{"long transaction", []func(*Facts){open(slot.Blocker{PID: 4711, User: "etl"}, 2*time.Hour)}, CauseTransaction, "pid 4711 (user etl, open for 2h0m0s)"},
		{"short transaction", []func(*Facts){open(slot.Blocker{PID: 4711}, time.Second)}, "", ""},
		{"prepared transaction", []func(*Facts){open(slot.Blocker{Prepared: "tx1", User: "etl"}, 2*time.Hour)}, CausePrepared, `prepared transaction "tx1" (user etl, open for 2h0m0s)`},
		{"slot creation", []func(*Facts){func(f *Facts) { f.Slot.Confirmed = 0 }, open(slot.Blocker{PID: 4711, User: "etl"}, 10*time.Second)}, CauseCreation, "pid 4711 (user etl"},
		{"another slot", []func(*Facts){func(f *Facts) {
			f.View.Slots = append(f.View.Slots, Slot{Name: "old", Type: "physical", Restart: 100 * mib})
		}}, CauseOtherSlot, "another slot retains more WAL: old (physical) 2.8 GiB, inactive"},
		{"another slot, retaining less WAL", []func(*Facts){func(f *Facts) {
			f.View.Slots = append(f.View.Slots, Slot{Name: "other", Type: "physical", Restart: 2500 * mib})
		}}, "", ""},
	} {
		f := facts()
		for _, change := range c.change {
			change(&f)
		}
		causes := Causes(f)
		if c.kind == "" {
			if len(causes) > 0 {
				t.Errorf("%s: %+v", c.name, causes)
			}
			continue
		}
		if len(causes) == 0 || causes[0].Kind != c.kind || !strings.Contains(causes[0].Text, c.want) {
			t.Errorf("%s: %+v, want %s %q", c.name, causes, c.kind, c.want)
		}
	}
}

// With NATS down, the earlier stages of the pipeline are delayed too. They are not separate causes.
func TestConsequencesOfACauseAreNotReported(t *testing.T) {
	f := facts()
	f.Bridge.NATSDown, f.Bridge.Stage, f.Bridge.Paused, f.Confirming, f.Slot.SenderWaitType = "EOF", StagePublish, true, false, "Client"
	f.View.Open = []Open{{slot.Blocker{PID: 5}, noon.Add(-time.Hour)}}
	var kinds []Kind
	for _, c := range Causes(f) {
		kinds = append(kinds, c.Kind)
	}
	if want := []Kind{CauseNATSDown, CauseTransaction}; !slices.Equal(kinds, want) {
		t.Errorf("%v, want %v", kinds, want)
	}
}

func TestUnknownNumbersAreNullInJSON(t *testing.T) {
	text, err := json.Marshal([]Number{1.5, Unknown(), Unlimited()})
	if err != nil || string(text) != "[1.5,null,null]" {
		t.Error(string(text), err)
	}
	var back []Number
	if err := json.Unmarshal(text, &back); err != nil || back[0] != 1.5 || back[1].Known() {
		t.Error(back, err)
	}
}

func TestUnconfirmedSnapshotsAreLimited(t *testing.T) {
	var m Snapshots
	for i := range 10 * maxSnapshots {
		m.Add(SnapshotLSN{LSN: decoder.LSN(i + 1)})
	}
	if len(m.open) > maxSnapshots {
		t.Errorf("%d unconfirmed snapshots", len(m.open))
	}
	if !m.Confirm(10*maxSnapshots) || m.proven.LSN != 10*maxSnapshots {
		t.Errorf("the newest snapshot is not confirmed: %+v", m.proven)
	}
}

// The age of a heartbeat in flight counts if it exceeds the last round trip.
func TestDelayedHeartbeatIsReportedBeforeItReturns(t *testing.T) {
	h := NewHeartbeat()
	if h.Seconds(noon).Known() {
		t.Error("the delay is known before the first heartbeat")
	}
	h.inFlight = []beat{{1, noon}, {2, noon.Add(10 * time.Second)}}
	if s := h.Seconds(noon.Add(25 * time.Second)); s != 25 {
		t.Error(s)
	}
	h.Received([]byte(HeartbeatPrefix), []byte("another 2"), noon.Add(26*time.Second))
	h.Received([]byte("else"), []byte(h.id+" 2"), noon.Add(26*time.Second))
	if len(h.inFlight) != 2 {
		t.Error("a heartbeat of another process was accepted")
	}
	h.Received([]byte(HeartbeatPrefix), []byte(h.id+" 2"), noon.Add(30*time.Second))
	if s := h.Seconds(noon.Add(time.Hour)); s != 20 {
		t.Error(s)
	}
}

func TestStandbyForgetsHeartbeatsThatItSentWhileActive(t *testing.T) {
	h := NewHeartbeat()
	h.last, h.received, h.inFlight = time.Hour, true, []beat{{7, noon}}
	w := newWatcher(Options{Heartbeat: h, Beats: func() bool { return false }})
	w.beat(t.Context())
	if s := h.Seconds(noon.Add(time.Hour)); s.Known() {
		t.Errorf("%v s, want unknown: the heartbeat was sent while the instance was active", s)
	}
}

// After a quiet hour, a slot that is not read gains a MiB each second. wal_keep_size keeps more than max_slot_wal_keep_size.
func TestAReportForecastsABurstWithinTheLargerLimit(t *testing.T) {
	v, err := (&viewRow{Keep: 512, WALKeep: 1024, WAL: "0/1"}).view()
	if err != nil {
		t.Fatal(err)
	}
	h, slot := &History{}, &Slot{Restart: 1, Safe: 724 * mib}
	for minute := range 61 {
		v.At = noon.Add(time.Duration(minute) * time.Minute)
		if minute > 55 {
			v.WAL += 60 * mib
		}
		h.Add(v.At, v.WAL, slot)
	}

	w := watcher{history: map[string]*History{"slot": h}}
	r := w.measure(v, slot, "slot")
	got := [...]Number{r.Retained / mib, r.Limit / mib, r.ETA, r.Inactive}
	if want := [...]Number{300, 1024, 724, 3600}; got != want {
		t.Errorf("retained MiB, their limit, seconds left and seconds inactive are %v, want %v", got, want)
	}
}
