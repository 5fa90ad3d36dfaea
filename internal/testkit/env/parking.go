package env

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

const parkingTimeout = 20 * time.Second

// Parking writes numbered rows to the outbox as an application, and handles parked rows as an operator. A row's number is its event
// type. It works in every Mode, and with any way to run the bridge.
type Parking struct {
	URL  string // of the database
	NATS *testkit.NATSServer
	JS   jetstream.JetStream

	t    testing.TB
	conn *publish.Conn
}

// NewParking returns a Parking for the database at a URL. It changes nothing.
func NewParking(t testing.TB, url string, nats *testkit.NATSServer) *Parking {
	t.Helper()
	return &Parking{URL: url, NATS: nats, JS: nats.JetStream(t), t: t}
}

// Operator returns a connection to NATS that lasts until the test ends.
func (p *Parking) Operator() *publish.Conn {
	p.t.Helper()
	if p.conn == nil {
		p.conn = operator(p.t, p.NATS.URL())
		p.t.Cleanup(p.conn.Close)
	}
	return p.conn
}

// SetMaxMsgSize creates or changes the stream, so that larger rows are parked.
func (p *Parking) SetMaxMsgSize(size int32) {
	p.t.Helper()
	_, err := p.JS.CreateOrUpdateStream(p.t.Context(), jetstream.StreamConfig{
		Name: Stream, Subjects: []string{"outbox.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		p.t.Fatal(err)
	}
}

// Insert commits row n, whose payload has about size bytes.
func (p *Parking) Insert(aggregate string, n, size int) {
	p.t.Helper()
	testkit.Exec(p.t, p.URL, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		VALUES ('order', '%s', '%d', jsonb_build_object('pad', repeat('x', %d)))`, aggregate, n, size))
}

// Events returns the numbers of an aggregate's messages in stream order, as in "1 2*". A star stands for Tidegate-Late: parked.
func (p *Parking) Events(aggregate string) string {
	p.t.Helper()
	stream, err := p.JS.Stream(p.t.Context(), Stream)
	if err != nil {
		p.t.Fatal(err)
	}
	var numbers []string
	for i := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(p.t.Context(), i+1)
		if err != nil {
			p.t.Fatal(err)
		}
		number := m.Header.Get(event.HeaderEventType)
		if m.Header.Get(event.HeaderLate) == event.LateParked {
			number += "*"
		}
		if m.Header.Get(event.HeaderAggregateID) == aggregate {
			numbers = append(numbers, number)
		}
	}
	return strings.Join(numbers, " ")
}

// WantEvents waits until Events returns want. A stream only appends, so the test fails at once if the messages are not the beginning of
// want: "1" can still become "1 2", but "2" and "1 1" cannot.
func (p *Parking) WantEvents(aggregate, want string) {
	p.t.Helper()
	var got string
	testkit.Drained(parkingTimeout, func() int {
		if got = p.Events(aggregate); got != want && (got == "" || strings.HasPrefix(want, got+" ")) {
			return 1
		}
		return 0
	})
	if got != want {
		p.t.Fatalf("aggregate %s has the messages %q, want %q", aggregate, got, want)
	}
}

// Rows returns the rows in the bucket, as Parked does.
func (p *Parking) Rows() []*parking.Row {
	p.t.Helper()
	return listParked(p.t, p.Operator(), Source)
}

// RowsIn returns those of Rows that have a state.
func (p *Parking) RowsIn(state parking.State) []*parking.Row {
	p.t.Helper()
	return slices.DeleteFunc(p.Rows(), func(r *parking.Row) bool { return r.State != state })
}

// States returns the states and numbers of the rows in the bucket that were not released, as in "parked 2, waiting 3".
func (p *Parking) States() string {
	p.t.Helper()
	var states []string
	for _, r := range p.Rows() {
		if r.State != parking.Released {
			states = append(states, string(r.State)+" "+r.EventType)
		}
	}
	return strings.Join(states, ", ")
}

// WantStates waits until States returns want.
func (p *Parking) WantStates(want string) {
	p.t.Helper()
	testkit.Eventually(p.t, parkingTimeout, func() bool { return p.States() == want }, "the states change from %q to %q", p.States(), want)
}

// Request requests an action for the chosen rows, and does not wait for the answer.
func (p *Parking) Request(what parking.Action, chosen func(*parking.Row) bool) *parking.Asked {
	p.t.Helper()
	var rows []parking.Ref
	for _, r := range p.Rows() {
		if chosen(r) {
			rows = append(rows, r.Ref())
		}
	}
	asked, err := parking.Ask(p.t.Context(), p.Operator(), Source, what, rows)
	if err != nil || len(asked) != 1 {
		p.t.Fatalf("%d requests for %d rows (%s): %v", len(asked), len(rows), p.States(), err)
	}
	return asked[0]
}

// RequestAndWait requests an action for the one unresolved row with a number, and returns why the bridge refuses it, or "".
func (p *Parking) RequestAndWait(what parking.Action, number string) string {
	p.t.Helper()
	asked := p.Request(what, func(r *parking.Row) bool { return r.State.Unresolved() && r.EventType == number })
	if len(asked.Rows) != 1 {
		p.t.Fatalf("%d unresolved rows have the number %s: %s", len(asked.Rows), number, p.States())
	}
	ctx, cancel := context.WithTimeout(p.t.Context(), testkit.Patience(time.Minute))
	defer cancel()
	if err := asked.Wait(ctx, nil); err != nil {
		p.t.Fatalf("%s %s: %v (%s)", what, number, err, p.States())
	}
	return asked.Refused[0]
}

// Resolve requests an action for rows as the commands do, and returns why the bridge refuses some, by revision.
func (p *Parking) Resolve(what parking.Action, rows []*parking.Row) map[uint64]string {
	p.t.Helper()
	outcome, err := parking.Resolve(p.t.Context(), p.Operator(), Source, what, rows, parkingTimeout)
	if err != nil || !outcome.Answered || len(rows) == 0 {
		p.t.Fatalf("%s %d rows: no answer; error %v", what, len(rows), err)
	}
	return outcome.Refused
}
