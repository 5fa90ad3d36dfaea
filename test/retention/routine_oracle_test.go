package retention_test

import (
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// journal is what the streams have ever stored. An event is known by its number, whatever its subject and its message id.
type journal struct {
	events    map[int]storedEvent
	readTo    map[string]uint64 // the last sequence of each stream that was read
	newest    [eventAggregates]int
	takenOver int  // the last event before a guide made the bridge start anew
	repeats   int  // how many more a plan has announced
	newIDs    bool // the plan says that they may get other ids
}

// storedEvent is the latest message of an event.
type storedEvent struct {
	id, stream string
	sequence   uint64
}

func (r *routine) streamName() string { return r.settings["streams[].name"].(string) }

// readStream adds the new messages to the journal. It returns false if the stream cannot be read at present.
func (r *routine) readStream() bool {
	if r.events == nil {
		r.events, r.readTo = map[int]storedEvent{}, map[string]uint64{}
	}
	name := r.streamName()
	stream, err := r.JS.Stream(r.Context(), name)
	if err != nil {
		return false
	}
	for ; r.readTo[name] < stream.CachedInfo().State.LastSeq; r.readTo[name]++ {
		m, err := stream.GetMsg(r.Context(), r.readTo[name]+1)
		if errors.Is(err, jetstream.ErrMsgNotFound) && r.readTo[name]+1 < stream.CachedInfo().State.FirstSeq {
			r.Fatalf("message %d was pushed out unread, so more was stored than written", r.readTo[name]+1)
		}
		if err != nil {
			return false
		}
		r.note(m)
	}
	return true
}

var featureNumber = regexp.MustCompile(`"(?:feature_)?id": ?"?(\d+)[",]`)

// note fails the test if a message is invented, repeated without an announcement, repeated under another id, or out of order.
func (r *routine) note(m *jetstream.RawStreamMsg) {
	id, number := m.Header.Get("Nats-Msg-Id"), string(m.Data)
	if strings.Contains(id, "/"+publishedTable+"/") {
		return
	}
	if found := featureNumber.FindStringSubmatch(number); found != nil {
		number = found[1]
	}
	n, _ := strconv.Atoi(number)
	r.asApplication(func() {
		if n < 1 || n > r.app.written {
			r.Fatalf("message %s is of no event: %s", id, m.Data)
		}
	})
	earlier, repeated := r.events[n]
	newest, late := &r.newest[n%eventAggregates], m.Header.Get(event.HeaderLate)
	switch {
	case repeated && earlier.id != id && (r.repeats == 0 || !r.newIDs):
		r.Fatalf("event %d is stored as %s and as %s", n, earlier.id, id)
	case repeated && r.repeats == 0:
		r.Fatalf("event %d is stored at %d and at %d, which no plan has announced: %v", n, earlier.sequence, m.Sequence, m.Header)
	case repeated && r.isHeld(earlier, r.stream().State):
		r.Fatalf("the stream holds event %d twice, at %d and at %d", n, earlier.sequence, m.Sequence)
	case repeated:
		r.repeats--
	case n < *newest && r.layout != spatialLayout && late != event.LateRepair && late != event.LateReplay:
		r.Fatalf("event %d is stored after event %d of its aggregate", n, *newest)
	}
	r.events[n], *newest = storedEvent{id, r.streamName(), m.Sequence}, max(n, *newest)
}

func (r *routine) isHeld(e storedEvent, state jetstream.StreamState) bool {
	return e.stream == r.streamName() && e.sequence >= state.FirstSeq
}

// unstored returns how many events lie between the first that has not been stored and the last one. While the stream cannot be read, all do.
func (r *routine) unstored(last int) (events int) {
	complete := r.readStream()
	r.asApplication(func() {
		for r.events[r.app.read+1].id != "" {
			r.app.read++
		}
		events = last - r.app.read
	})
	if !complete {
		return last
	}
	return events
}

// awaitStored writes an event, and waits until it and all earlier ones have been stored. It returns the event's number.
func (r *routine) awaitStored() int {
	last := r.writeEvents(1)
	testkit.Drain(r, timeout, func() int {
		r.wantRunning()
		return r.unstored(last)
	}, "the events up to %d are stored", last)
	return last
}

// awaitSettled is awaitStored, and waits until PostgreSQL knows it.
func (r *routine) awaitSettled() int {
	last := r.awaitStored()
	if !r.Mode.Polls() {
		r.AwaitConfirmed(r, timeout)
		return last
	}
	testkit.Drain(r, timeout, func() int { return len(r.rowsBetween(1, last, r.isPending())) }, "the rows up to %d are marked", last)
	return last
}

func (r *routine) isPending() string {
	if r.layout == sharedLayout {
		return "$status = 'NEW'"
	}
	return "$published_at IS NULL"
}

// rowsBetween returns the numbers of the events whose rows are in the table, and meet a condition.
func (r *routine) rowsBetween(first, last int, condition string) []int {
	all := testkit.Column[int](r, r.URL, r.app.expand("SELECT $"+r.layout.number+"::text::int FROM $table WHERE "+condition+" ORDER BY 1"))
	return slices.DeleteFunc(all, func(n int) bool { return n < first || n > last })
}

// oldestHeld returns the first event from which on the stream still holds all.
func (r *routine) oldestHeld() int {
	n, state := r.awaitStored(), r.stream().State
	for r.isHeld(r.events[n-1], state) {
		n--
	}
	return n
}

// command runs the program with --json, and reads its output into result. Exit code 3 only says that something was found.
func (r *routine) command(result any, args ...string) (code int, output string) {
	call := testkit.Call{Args: append(args, "--json"), Config: r.Config, Env: map[string]string{"TIDEGATE_LOG_FORMAT": "text"}}
	if args[0] == "maintain" {
		call.Env["TIDEGATE_POSTGRES_URL"] = r.URL
	}
	code, output = r.Program.Run(quietly{r.TB}, 2*timeout, call)
	_, printed, _ := strings.Cut("\n"+output, "\n{")
	output = "tidegate " + strings.Join(args, " ") + " ends with " + strconv.Itoa(code) + ": " + strings.Join(strings.Fields(output), " ")
	r.tell("%s", output)
	err := json.NewDecoder(strings.NewReader("{" + printed)).Decode(result)
	if err != nil || code != 0 && code != 3 {
		r.Fatal(output)
	}
	return code, output
}

// wantNoCost checks that no command sees a loss, that recover publishes nothing, and that maintain would delete what the stream holds.
func (r *routine) wantNoCost() {
	last := r.awaitStored()
	r.wantHealthy()
	r.wantVerified()
	r.wantNothingRecovered()
	if r.isDated() {
		r.wantDeletable(last)
	}
	r.awaitStored()
}

func (r *routine) wantNothingRecovered() {
	var p recoveryPlan
	code, output := r.command(&p, "recover", "--yes")
	if code != 0 || p.Published > 0 || p.reportsLoss() {
		r.Fatal(output)
	}
}

// wantVerified also checks that verify has not become blind: it may attribute none of the bridge's rows to an earlier relay.
func (r *routine) wantVerified() {
	var found struct {
		Tables []struct {
			DoneBefore int `json:"done_before"`
		}
	}
	code, output := r.command(&found, "verify")
	if code != 0 || found.Tables[0].DoneBefore > earlierJobs+r.takenOver {
		r.Fatal(output)
	}
}

func (r *routine) wantHealthy() {
	var status struct {
		Level  string
		Unsent []any
	}
	// Where no bridge answers, the command counts by itself. The bridge's count may be older than the change.
	if _, output := r.command(&status, "status"); len(status.Unsent) > 0 {
		r.Fatal(output)
	}
	testkit.Eventually(r, timeout, func() bool {
		r.bridge.WaitReady(r, timeout)
		if _, output := r.command(&status, "status", "--bridge", strings.TrimPrefix(r.bridge.URL(""), "http://")); len(status.Unsent) > 0 {
			r.Fatal(output)
		}
		return status.Level == "ok"
	}, "tidegate status says OK")
}

func (r *routine) isDated() bool { return r.settings["outboxes[].columns.created_at"] != "" }

// wantDeletable uses a dry run, because later steps need the old rows.
func (r *routine) wantDeletable(last int) {
	if r.Mode.Polls() {
		r.awaitSettled()
	}
	r.awaitOlderTransactions()
	r.wantDryRunToCount(func() int { return len(r.rowsBetween(r.oldestHeld(), last, "$created_at IS NOT NULL")) })
}

// wantDryRunToCount calls held after the dry run, because messages may expire during it.
func (r *routine) wantDryRunToCount(held func() int) {
	var result struct {
		Outboxes []struct {
			Deleted int `json:"deleted_rows"`
		}
	}
	code, output := r.command(&result, "maintain", "--dry-run")
	proven := held()
	if code != 0 || result.Outboxes[0].Deleted < proven {
		r.Fatalf("%d rows have their message, but %s", proven, output)
	}
}

// awaitOlderTransactions waits for the transactions that are open now. Until they end, maintain keeps the rows of later ones.
func (r *routine) awaitOlderTransactions() {
	next := testkit.Value[string](r, r.URL, "SELECT pg_snapshot_xmax(pg_current_snapshot())::text")
	testkit.Eventually(r, timeout, func() bool {
		return testkit.Value[bool](r, r.URL, "SELECT pg_snapshot_xmin(pg_current_snapshot()) >= $1::text::xid8", next)
	}, "the open transactions end")
}

// deleteRows runs maintain, which must delete the rows from an event on, and none of another queue.
func (r *routine) deleteRows(first int) {
	last := r.awaitSettled()
	r.awaitOlderTransactions()
	r.wantMaintainToDelete(first, last)
}

func (r *routine) wantMaintainToDelete(first, last int) {
	code, output := r.command(new(any), "maintain")
	if left := r.rowsBetween(first, last, "$created_at IS NOT NULL"); code != 0 || len(left) > 0 {
		r.Fatalf("the published rows %v stay: %s", left, output)
	}
	if r.layout == sharedLayout && len(r.rowsBetween(0, 0, "queue = 'mail' AND $status = 'NEW'")) != otherJobs {
		r.Fatal("jobs of another queue were deleted or marked")
	}
}

// wantLaterRowsDeleted checks that rows which are written after all changes are deleted, also once their messages have expired.
func (r *routine) wantLaterRowsDeleted() {
	r.dateRows()
	first := r.writeEvents(1)
	r.writeEvents(10)
	r.expireAll()
	r.deleteRows(first)
}
