package recoveries_test

import (
	"encoding/json"
	"slices"
	"strings"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// past says why old rows have no message, although no incident concerns them. A recovery could take them for missing.
type past struct {
	skipped   bool // another relay has sent them before the first start
	accepted  bool // their stream was deleted, and the operator has accepted that
	overtaken bool // a limit removes their messages while a comparison reads them
}

// way is how a lost slot is replaced. The zero value leaves the configuration at its defaults.
type way struct {
	replays       bool // slot.on_lost: replay
	gapFirst      bool // verification has passed the old rows, so they are compared after the gap is published
	comparesFirst bool // verification is off, so all rows are compared first
}

// oldRows is how many rows the main outbox gets for each part of its past.
const oldRows = 30

// historiesWithPast combines each past with each way to recover.
func historiesWithPast() (all []history) {
	restart := incident{name: "restarted", cause: func(*system) {}, meets: down}
	for _, p := range []struct {
		name string
		past
	}{
		{"skipped-rows", past{skipped: true}},
		{"accepted-loss", past{accepted: true}},
		{"overtaking-limit", past{overtaken: true}},
	} {
		add := func(kind, name string, i incident, w way) {
			all = append(all, history{kind + "-" + name + "-with-" + p.name, kind, []incident{i}, func(v *variant) {
				v.past, v.way = p.past, w
				v.exposePast()
			}})
		}
		add("wal", "recover-gap-first", slotLoss, way{gapFirst: true})
		add("wal", "recover-all-rows", slotLoss, way{comparesFirst: true})
		add("wal", "replay-gap-first", slotLoss, way{replays: true, gapFirst: true})
		add("wal", "replay-all-rows", slotLoss, way{replays: true, comparesFirst: true})
		add("poll", "recover-all-rows", restart, way{})
	}
	return all
}

// exposePast overrides the choices that would hide the old rows, or rule out the chosen way to recover.
func (v *variant) exposePast() {
	v.workQueue, v.rowsDeleted = false, false
	v.keepMarks()
	v.quietOutbox, v.staysQuiet = !v.overtaken, true
	if v.skipped && v.mode.Polls() { // in a table of migrate, marks without a record mean that NATS has lost its data
		v.mapped = true
	}
	if v.gapFirst {
		v.undated, v.backdates = false, false
	}
	if v.replays { // awaitReplay starts the bridges
		v.supervised = false
	}
}

// slotKeys returns the line of the configuration for the slot.
func (v *variant) slotKeys() string {
	var keys []string
	if v.skipped && !v.mode.Polls() {
		keys = append(keys, "snapshot: skip")
	}
	if v.gapFirst {
		keys = append(keys, "verify_interval: 1s")
	}
	if v.comparesFirst {
		keys = append(keys, "verify_interval: 0s")
	}
	if v.replays {
		keys = append(keys, "on_lost: replay")
	}
	if len(keys) == 0 {
		return ""
	}
	return "slot: {" + strings.Join(keys, ", ") + "}\n"
}

func (s *system) writeOldRows(kind nature) {
	if s.quietOutbox {
		s.write(quietOutbox, 3, kind)
	}
	s.write(s.main, oldRows, kind)
}

// writeSkippedRows writes the rows of another relay. For polling, they have its marks, and the operator confirms the takeover.
func (s *system) writeSkippedRows() {
	s.writeOldRows(skipped)
	if s.mode.Polls() {
		for _, o := range s.outboxes() {
			testkit.Exec(s, s.URL, "UPDATE "+o.name+" SET "+o.mark()+" = now()")
		}
		s.AcceptTakeover(s)
	}
}

// publishOldRows publishes rows, and stops the bridges in order, so that they record all of them as published.
func (s *system) publishOldRows() {
	s.writeOldRows(ordinary)
	s.awaitPublished()
	s.stopBridges(syscall.SIGTERM)
	for _, m := range s.messages {
		m.old = true
	}
}

// acceptLoss replaces the stream with an empty one on purpose. Consumers have read its messages, so they do not count as destroyed.
func (s *system) acceptLoss() {
	s.must(s.JS.DeleteStream(s.Context(), env.Stream))
	s.createStream()
	s.observeAll()

	p := s.Program.Start(s, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config, Env: s.Env})
	if code := p.Wait(s, timeout); code != 0 {
		s.Fatalf("accept --yes ends with %d:\n%s", code, p.Log())
	}
	s.tell("tidegate accept --yes\n%s", p.Log())
}

// awaitVerified waits until verification has passed the messages so far. Only then can a recovery publish the gap without reading them.
func (s *system) awaitVerified() {
	bucket, err := s.JS.KeyValue(s.Context(), parkedRows)
	s.must(err)
	testkit.Eventually(s, timeout, func() bool {
		entry, err := bucket.Get(s.Context(), parking.VerifiedKey(env.Source, s.main.name))
		if err != nil {
			return false
		}
		var v records.Verified
		s.must(json.Unmarshal(entry.Value(), &v))
		return v.Earlier.At.After(s.messages[len(s.messages)-1].storedAt) && v.ReadFrom >= s.readTo
	}, "the rows are verified")
}

// awaitReplay lets the bridges replace the slot by themselves. They print no plan, so they may repeat nothing. It returns the
// losses that their log announces.
func (s *system) awaitReplay() []announcement {
	earlier := len(s.bridges.processes())
	s.limit.armed.Store(true)
	s.startActive()
	if s.gapFirst {
		s.awaitLog(earlier, "the replay is complete")
	} else {
		s.awaitLog(earlier, "comparing all rows")
		s.awaitLog(earlier, "initial copy complete")
	}
	s.wantOvertaken()
	s.wantRepeatsCounted(newRecovery(true, true))

	s.awaitLog(earlier, "lost if their rows were already deleted")
	return []announcement{{Kind: "deleted", Table: s.main.name}}
}

// wantChosenWay checks that the history has tested the way to recover after which it is named.
func (s *system) wantChosenWay(r *recovery) {
	gapCameFirst := slices.ContainsFunc(ofKind(r.lost, "not_compared"), func(a announcement) bool { return a.Table == s.main.name })
	if s.gapFirst && !s.replays && !gapCameFirst {
		s.Error("recover has compared all rows first")
	}
}
