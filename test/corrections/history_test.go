package corrections_test

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const timeout = 30 * time.Second

// history is one run of a plan. It plays the application and the operator, and writes into each row what must become of it.
type history struct {
	*testing.T
	*env.System
	plan
	operator *env.Parking
	proxy    *testkit.Proxy
	bridge   *testkit.Process
}

func newHistory(t *testing.T, mode env.Mode, p plan) *history {
	h := &history{T: t, plan: p}
	o := env.Options{Mode: mode, Config: env.Config + "publish: {max_row: 16KiB}\nslot: {snapshot: publish}\n"}
	o.Through = func(pg, nats string) (string, string) {
		h.proxy, nats = testkit.ProxyURL(t, nats)
		return pg, nats
	}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h.System = env.New(t, o)
	h.operator = env.NewParking(t, h.URL, h.NATS)
	_, err := h.JS.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgSize: 2000, Duplicates: 2 * time.Second, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// begin starts the bridge, and commits the drawn rows.
func (h *history) begin() {
	h.insert(h.rows[:h.early]...)
	h.bridge = h.Start(h)
	h.insert(h.rows[h.early:]...)
}

func (h *history) insert(rows ...*row) {
	var sql strings.Builder
	for _, r := range rows {
		payload, headers := r.payload("inserted"), "NULL"
		switch r.fault {
		case sound:
			r.bodies = []string{payload}
		case aboveStream:
			payload = r.payload(strings.Repeat("x", 3000))
		case aboveMaxRow:
			payload = r.payload(strings.Repeat("x", 40_000))
		case badHeader:
			headers = `'{"Nats-Msg-Id": "1"}'`
		}
		fmt.Fprintf(&sql, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) VALUES ('order', '%s', '%d', '%s', %s);",
			r.aggregate, r.number, payload, headers)
	}
	testkit.Exec(h, h.URL, sql.String())
}

func (h *history) update(r *row, set string) {
	testkit.Exec(h, h.URL, fmt.Sprintf("UPDATE outbox SET %s WHERE event_type = '%d'", set, r.number))
}

// faulty returns the rows that cannot be published as they are inserted.
func (h *history) faulty() []*row {
	return slices.DeleteFunc(slices.Clone(h.rows), func(r *row) bool { return r.fault == sound })
}

// isHeldUp reports whether an aggregate has a row before a number that stays parked.
func (h *history) isHeldUp(aggregate string, before int) bool {
	return slices.ContainsFunc(h.rows[:before-1], func(r *row) bool { return r.aggregate == aggregate && r.outcome == staysParked })
}

// handle takes the step of a row, unless it waits behind one that stays parked.
func (h *history) handle(r *row) {
	if h.isHeldUp(r.aggregate, r.number) {
		return
	}
	h.Logf("row %d of %s, %s: %+v", r.number, r.aggregate, r.fault, r.step)
	entry := h.awaitParked(r)
	if entry == nil {
		return
	}
	h.scrubWaiting()

	hold := h.prepareKill(r.kill)
	entries := []*parking.Row{entry}
	if r.withOthers {
		entries = h.correctOthers(r)
	}
	h.edit(r)
	asked := h.ask(parking.Retry, entries)
	h.write(r.writes)
	h.kill(r, hold, asked)
	h.awaitAnswer(asked)
	h.settle(r)
}

// awaitParked returns the entry of a row once it is parked, or nil if an earlier retry has published it.
func (h *history) awaitParked(r *row) (entry *parking.Row) {
	testkit.Eventually(h, timeout, func() bool {
		if entry = h.entryOf(r); entry != nil && entry.State == parking.Parked {
			return true
		}
		entry = nil
		return h.isStored(r)
	}, "row %d is parked", r.number)
	return entry
}

func (h *history) entryOf(r *row) *parking.Row {
	for _, entry := range h.operator.Rows() {
		if entry.EventType == strconv.Itoa(r.number) {
			return entry
		}
	}
	return nil
}

// rowOf returns the row of an entry.
func (h *history) rowOf(entry *parking.Row) *row {
	number, err := strconv.Atoi(entry.EventType)
	if err != nil {
		h.Fatal(err)
	}
	return h.rows[number-1]
}

// scrubWaiting overwrites the payloads of the rows that wait in the bucket. They must be published as they were inserted.
func (h *history) scrubWaiting() {
	if h.Mode.Polls() { // they wait in the table
		return
	}
	for _, entry := range h.operator.RowsIn(parking.Waiting) {
		h.update(h.rowOf(entry), `payload = '"scrubbed"'`)
	}
}

// correctOthers corrects the other parked rows that have that fate, and returns the entries of all parked rows.
func (h *history) correctOthers(own *row) []*parking.Row {
	entries := h.operator.RowsIn(parking.Parked)
	for _, entry := range entries {
		if r := h.rowOf(entry); r != own && r.fate == corrected {
			h.edit(r)
		}
	}
	return entries
}

// edit gives a row its fate. The payload of a row that is corrected a second time stays the same.
func (h *history) edit(r *row) {
	if r.fate == moved && (r.to == r.aggregate || h.mayWaitAfterMove(r)) {
		r.fate = corrected
	}
	switch r.fate {
	case moved:
		r.aggregate = r.to
		fallthrough
	case corrected:
		r.bodies = []string{r.payload("corrected")}
		h.update(r, fmt.Sprintf("aggregate_id = '%s', payload = '%s', headers = NULL", r.aggregate, r.bodies[0]))
	case scrubbed:
		h.update(r, "payload = NULL, headers = NULL")
	case deleted:
		testkit.Exec(h, h.URL, fmt.Sprintf("DELETE FROM outbox WHERE event_type = '%d'", r.number))
	case leftAlone:
	}
}

// mayWaitAfterMove reports whether a row may have to wait in the aggregate to which it is to be moved. A row of the initial copy has no
// position, so it may also wait for a later row that was parked first.
func (h *history) mayWaitAfterMove(r *row) bool {
	isCopied := r.number <= h.early && !h.Mode.Polls()
	isLater := func(other *row) bool { return other.aggregate == r.to && other.number > r.number }
	return h.isHeldUp(r.to, r.number) || isCopied && slices.ContainsFunc(h.faulty(), isLater)
}

// write commits one more sound row.
func (h *history) write(aggregate string) {
	r := &row{number: len(h.rows) + 1, aggregate: aggregate}
	h.rows = append(h.rows, r)
	h.insert(r)
}

// request is a request to the bridge. Its answer may be read once done is closed.
type request struct {
	*parking.Asked
	done chan struct{}
	err  error
}

func (r *request) isAnswered() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

func (h *history) ask(action parking.Action, entries []*parking.Row) *request {
	var refs []parking.Ref
	for _, entry := range entries {
		refs = append(refs, entry.Ref())
	}
	asked, err := parking.Ask(h.Context(), h.operator.Operator(), env.Source, action, refs)
	if err != nil {
		h.Fatal(err)
	}
	r := &request{Asked: asked[0], done: make(chan struct{})}
	go func() {
		defer close(r.done)
		r.err = r.Wait(h.Context(), nil)
	}()
	return r
}

func (h *history) awaitAnswer(r *request) {
	testkit.Eventually(h, timeout, r.isAnswered, "the request is answered")
	if r.err != nil {
		h.Fatal(r.err)
	}
	h.Logf("refused: %v", r.Refused)
}

// prepareKill kills the bridge now, or returns the hold at which it is to be killed.
func (h *history) prepareKill(k kill) *testkit.Hold {
	chooses := func(request []byte) bool {
		return bytes.Contains(request, []byte(k.at)) && bytes.Contains(request, []byte("HPUB"))
	}
	switch {
	case k.at == "":
		return nil
	case k.at == beforeRetry:
		h.bridge.Kill(h)
		return nil
	case k.applied:
		return h.proxy.HoldAnswer(chooses)
	}
	return h.proxy.HoldRequest(chooses)
}

// kill kills the bridge at the hold, or after the answer if the retry does not reach that. It then starts another.
func (h *history) kill(r *row, hold *testkit.Hold, asked *request) {
	if r.kill.at == "" {
		return
	}
	if hold != nil {
		testkit.Eventually(h, timeout, func() bool { return hold.Reached() || asked.isAnswered() }, "the retry reaches %q, or ends", r.kill.at)
		h.bridge.Kill(h)
		hold.Release()
	}
	if r.kill.editsAgain && len(r.bodies) > 0 && h.mayEditAgain(r) {
		again := r.payload("corrected again")
		r.bodies = append(r.bodies, again)
		h.update(r, "payload = '"+again+"'")
	}
	if r.kill.outlastsWindow {
		testkit.AwaitForgottenIDs(h, h.JS, env.Stream)
	}
	h.bridge = h.Start(h)
}

// mayEditAgain reports whether the manual allows an edit of a row after a kill. With polling, the row must still be parked, and no
// write of its entry may be under way.
func (h *history) mayEditAgain(r *row) bool {
	if !h.Mode.Polls() {
		return true
	}
	entry := h.entryOf(r)
	return r.kill.at != atEntry && entry != nil && entry.State.Unresolved()
}

// settle waits for a corrected row after its retry. Any other row stays parked, or is discarded.
func (h *history) settle(r *row) {
	switch {
	case len(r.bodies) > 0:
		testkit.Eventually(h, timeout, func() bool { return h.isStored(r) }, "row %d is stored after its correction", r.number)
	case r.discards:
		h.discard(r)
	default:
		r.outcome = staysParked
	}
}

func (h *history) discard(r *row) {
	entry := h.awaitParked(r)
	if entry == nil {
		h.Fatalf("row %d is stored, although it was %s", r.number, r.fate)
	}
	h.awaitAnswer(h.ask(parking.Discard, []*parking.Row{entry}))
	r.outcome = discarded
}

// discardTheRest discards the rows that stay parked, and the faulty ones behind them.
func (h *history) discardTheRest() {
	for _, r := range h.faulty() {
		if r.outcome != discarded && !h.isStored(r) {
			h.discard(r)
		}
	}
}

// audit waits for the rows that are due, and compares all rows with the stream and the bucket.
func (h *history) audit() {
	for _, r := range h.rows {
		if r.outcome != stored && r.outcome != waits {
			continue
		}
		r.outcome = stored
		if h.isHeldUp(r.aggregate, r.number) {
			r.outcome = waits
		}
	}
	testkit.Drained(timeout, func() (lacking int) {
		messages := readStream(h, h.JS)
		for _, r := range h.rows {
			if r.outcome == stored && count(messages, r) == 0 {
				lacking++
			}
		}
		return lacking
	})

	states := map[int]parking.State{}
	for _, entry := range h.operator.Rows() {
		states[h.rowOf(entry).number] = entry.State
	}
	check(h, h.rows, readStream(h, h.JS), states)
}

func (h *history) isStored(r *row) bool { return count(readStream(h, h.JS), r) > 0 }

// verify checks that the program's own comparisons accept the corrected rows.
func (h *history) verify() {
	if h.Mode == env.Delete { // no row is left to compare
		return
	}
	h.AwaitConfirmed(h, timeout)
	for _, command := range []string{"verify", "status"} {
		if code, output := h.Program.Run(h, timeout, testkit.Call{Args: []string{command}, Config: h.Config}); code != 0 {
			h.Errorf("%s exits with code %d:\n%s", command, code, output)
		}
	}
}
