// Package receiver lets tidegate deliver replace the handler of an inbox, without adding to that package's API.
//
// A handler works in a transaction of the inbox. A Receiver is another process, so the inbox holds no transaction while it waits: it
// checks the event's id, sends the event, and then records the id. An event can therefore arrive more than once.
package receiver

import (
	"context"
	"errors"
	"time"
)

// Receiver sends events to an application, and decides what each answer means. It must be safe for concurrent use.
type Receiver interface {
	// Await returns when the event with this id may be sent. It may wait without a limit, until ctx ends. It may return
	// ErrAside instead.
	Await(ctx context.Context, id string) (Turn, error)
	// Waiting says why events wait for the application.
	Waiting() Wait
	// Unable reports whether the application has been down for long enough that another instance should try.
	Unable() bool
	// Workers is how many events are sent at a time.
	Workers() int
	// SetFull says whether the inbox has stopped reading, because too many events are parked.
	SetFull(full bool)
}

// ErrAside means that an event has to wait for long, and should do so in the table of parked events.
var ErrAside = errors.New("the event has to wait in the table")

// Turn is the right to send one event. Exactly one of its methods must be called.
type Turn interface {
	Send(ctx context.Context, e *Event) Result
	Cancel()
}

// Event is what is sent. Header holds decoded values.
type Event struct {
	ID, Subject string
	Header      map[string][]string
	Body        []byte
}

// Outcome is what the inbox does with an event after a request.
type Outcome int

// The outcomes. Only Failed uses up an attempt.
const (
	Accepted Outcome = iota
	Failed           // park it
	Later            // leave it where it is, and send it again
	Refused          // like Later, but the application is up: park it if it keeps other events from being read
	Aside            // like Later, but park it, because it would hold back the position
)

// Result is the outcome of a request.
type Result struct {
	Outcome Outcome
	// Reason says why the request has failed, for the log. With Aside, an event without one does not count as failing.
	Reason string
	// Quoted is Reason with the text of the answer, which may repeat a payload. It goes only to the table, as the error of the parked event.
	// If it is empty, Reason does.
	Quoted string
	// After is the pause before the next request, with Later, Refused and Aside.
	After time.Duration
}

// Wait says why all events of a consumer wait. It is zero while they do not. The column waits_for of tidegate_inbox.reader holds it as JSON,
// with the database's time of the report in the member "at".
type Wait struct {
	// Cause is one of the causes below.
	Cause  string    `json:"cause"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	// Quoted is as in Result. It replaces Reason in the column, and appears nowhere else.
	Quoted string `json:"-"`
}

// The causes of a Wait. They are labels of metrics.
const (
	Unreachable  = "unreachable"  // no connection, or no answer
	Unhealthy    = "unhealthy"    // the probe fails
	Unauthorized = "unauthorized" // 401 or 403
	Redirected   = "redirected"
	Refusing     = "refusing" // any other answer that says nothing about the event, such as 429 or 503
)

// Down reports whether no event is sent, apart from a trial now and then.
func (w Wait) Down() bool { return w.Cause == Unreachable || w.Cause == Unhealthy }

type key struct{}

// With returns a context with which Run of an inbox sends its events to r, and calls no handler.
func With(ctx context.Context, r Receiver) context.Context { return context.WithValue(ctx, key{}, r) }

// From returns the Receiver of With, or nil.
func From(ctx context.Context) Receiver {
	r, _ := ctx.Value(key{}).(Receiver)
	return r
}
