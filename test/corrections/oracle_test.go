package corrections_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// outcome is what must have become of a row.
type outcome int

const (
	stored outcome = iota
	staysParked
	waits // behind a row that stays parked
	discarded
)

// row is an outbox row, as the application and the operator know it. Its number is its event type, and its place in the order of inserts.
type row struct {
	number    int
	aggregate string
	fault     fault
	step
	// bodies holds the payloads with which the row may be stored. It is empty while the row has a fault.
	bodies  []string
	outcome outcome
}

// payload returns a JSON string, which PostgreSQL prints as it is written.
func (r *row) payload(text string) string { return fmt.Sprintf(`"%d %s"`, r.number, text) }

// message is what a consumer sees of an event.
type message struct {
	number                int
	aggregate, body, late string
}

func readStream(t testing.TB, js jetstream.JetStream) (messages []message) {
	stream, err := js.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	for i := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(t.Context(), i+1)
		if err != nil {
			t.Fatal(err)
		}
		number, _ := strconv.Atoi(m.Header.Get("Tidegate-Event-Type")) // check reports the 0
		messages = append(messages, message{number, m.Header.Get("Tidegate-Aggregate-Id"), string(m.Data), m.Header.Get("Tidegate-Late")})
	}
	return messages
}

func count(messages []message, r *row) (n int) {
	for _, m := range messages {
		if m.number == r.number {
			n++
		}
	}
	return n
}

// check compares the rows with the whole stream, and with the states in the bucket, which are given by the rows' numbers.
func check(t testing.TB, rows []*row, messages []message, states map[int]parking.State) {
	t.Helper()
	for _, r := range rows {
		switch n := count(messages, r); {
		case r.outcome == stored && n != 1:
			t.Errorf("row %d is stored %d times", r.number, n)
		case r.outcome != stored && n > 0:
			t.Errorf("row %d must not be stored", r.number)
		case r.outcome == staysParked && states[r.number] != parking.Parked:
			t.Errorf("row %d is not parked, but %q", r.number, states[r.number])
		}
	}

	for i, m := range messages {
		if m.number < 1 || m.number > len(rows) {
			t.Errorf("message %d belongs to no row", i+1)
			continue
		}
		r := rows[m.number-1]
		if m.aggregate != r.aggregate || !slices.Contains(r.bodies, m.body) {
			t.Errorf("row %d has wrong values: %s %.60s, want %s %s", r.number, m.aggregate, m.body, r.aggregate, r.bodies)
		}
		// The events of its new aggregate have not waited for a moved row, and its header must say so.
		mayBeLate := r.fate == moved && m.late == "repair"
		isLater := func(other message) bool { return other.aggregate == m.aggregate && other.number > m.number }
		if !mayBeLate && slices.ContainsFunc(messages[:i], isLater) {
			t.Errorf("row %d is out of order", r.number)
		}
	}
}
