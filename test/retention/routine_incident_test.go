package retention_test

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recoveryPlan is the output of recover --json.
type recoveryPlan struct {
	Happened []struct{ Kind string }
	Steps    []struct {
		SQL    string
		ByHand bool `json:"by_hand"`
	}
	Twice []struct {
		Rows int
		What string
	}
	Published int
}

// reportsLoss reports whether the plan names more than rows of which nothing is known.
func (p *recoveryPlan) reportsLoss() bool {
	return slices.ContainsFunc(p.Happened, func(h struct{ Kind string }) bool { return h.Kind != "rows_unproven" })
}

// sufferIncident loses events, and recovers. What the stream held must be there again, and only announced rows may be repeated.
func (r *routine) sufferIncident() {
	if r.expiry == expireByCount { // the recovery must not push out its own messages
		r.limitMessages(-1)
	}
	held := r.rowsBetween(max(r.oldestHeld(), r.takenOver+1), r.awaitStored(), "true")
	r.stopBridge()
	testkit.Eventually(r, timeout, r.readStream, "the stream is read")
	incidents := []func(){r.loseStream, func() { r.loseMessage(held[len(held)-1]) }}
	if !r.Mode.Polls() {
		incidents = append(incidents, r.loseSlot, r.loseSlot, r.loseInserts)
	}
	pick(r.history, incidents)()
	r.writeEvents(5)

	for _, announced := range r.wantIncidentNoticed().Twice {
		r.repeats += announced.Rows
		r.newIDs = r.newIDs || strings.Contains(announced.What, "new message id")
	}
	r.followPlan()
	if !r.bridge.Running() {
		r.launchBridge()
	}
	r.awaitStored()
	r.repeats = 0
	r.wantRestored(held)
}

// wantIncidentNoticed returns the plan of a dry run, which must report a loss.
func (r *routine) wantIncidentNoticed() (p recoveryPlan) {
	if code, output := r.command(&p, "recover"); code == 0 || !p.reportsLoss() {
		r.Fatalf("the incident is not noticed: %s", output)
	}
	return p
}

// wantRestored checks that the stream holds some events.
func (r *routine) wantRestored(events []int) {
	state := r.stream().State
	if lost := slices.DeleteFunc(events, func(n int) bool { return r.isHeld(r.events[n], state) }); len(lost) > 0 {
		r.Fatalf("the events %v are not restored", lost)
	}
}

// followPlan runs recover --yes, and the statements that it leaves to the owner.
func (r *routine) followPlan(flags ...string) {
	args := append([]string{"recover", "--yes"}, flags...)
	var p recoveryPlan
	if code, _ := r.command(&p, args...); code == 0 {
		return
	}
	for _, step := range p.Steps {
		if step.ByHand && step.SQL != "" {
			leastprivilege.RunScript(r, r.URL, step.SQL)
		}
	}
	if code, output := r.command(&p, args...); code != 0 {
		r.Fatal(output)
	}
}

func (r *routine) loseStream() {
	r.deleteStream(r.streamName())
	r.readTo[r.streamName()] = 0
	r.disownMessages()
}

// disownMessages records that the messages which were stored so far no longer show that their rows are published.
func (r *routine) disownMessages() {
	for n, e := range r.events {
		r.events[n] = storedEvent{id: e.id}
	}
}

// loseMessage deletes an event's message, which ends no bridge.
func (r *routine) loseMessage(n int) {
	r.launchBridge()
	r.awaitSettled()
	if !r.Mode.Polls() && r.Program.VerifiesOften() {
		r.awaitRound() // it would rightly report the row, and any such report fails the test
	}
	r.tell("the message of event %d is deleted", n)
	stream, err := r.JS.Stream(r.Context(), r.streamName())
	r.must(err)
	r.must(stream.DeleteMsg(r.Context(), r.events[n].sequence))
	r.events[n] = storedEvent{id: r.events[n].id}
}

// awaitRound waits until verification has passed the present rows, unless it cannot verify them.
func (r *routine) awaitRound() {
	now := testkit.Value[time.Time](r, r.URL, "SELECT clock_timestamp()")
	table := testkit.Value[string](r, r.URL, `SELECT relnamespace::regnamespace || '.' || relname FROM pg_class WHERE oid = $1::regclass`, r.app.expand("$table"))
	bucket, err := r.JS.KeyValue(r.Context(), publish.ParkedBucket)
	r.must(err)

	testkit.Eventually(r, timeout, func() bool {
		var record records.Verified
		entry, err := bucket.Get(r.Context(), parking.VerifiedKey(r.sourceName(), table))
		if err != nil || json.Unmarshal(entry.Value(), &record) != nil {
			return false
		}
		return record.Obstacle != "" || record.Last.At.After(now)
	}, "verification has passed the rows of %s", table)
}

func (r *routine) loseSlot() {
	r.tell("the slot is dropped")
	testkit.DropSlots(r, r.URL)
}

func (r *routine) loseInserts() { r.alter("ALTER PUBLICATION $tidegate SET (publish = 'update')") }
