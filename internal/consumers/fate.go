package consumers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Event is a message that was published. Seq is 0 if its stream no longer has it, or if it was not searched.
type Event struct {
	Subject, ID string
	Seq         uint64
	At          time.Time
	NotSearched bool
	// Left is the message for the place that the event's feature has left, or nil.
	Left *Event
}

// What a consumer has made of an event.
const (
	Parked        = "parked"
	Waiting       = "waiting"
	Done          = "done"
	NotSubscribed = "not_subscribed"
	undecided     = string(Unknown)
)

// Fate is what one consumer has made of an event.
type Fate struct {
	Identity
	State    string `json:"state"`
	Detail   string `json:"detail"`
	Error    string `json:"error,omitempty"`
	ParkedID int64  `json:"parked_id,omitempty"`
	// Wait is set if the event is unfinished, and the consumer waits for its application.
	Wait *Wait `json:"waits_for_application,omitempty"`
}

// Follow returns, for each of some events of a stream, what each consumer has made of it. Those that are not done with it come first.
func (r *Reader) Follow(ctx context.Context, conn *publish.Conn, stream string, events []Event) ([][]Fate, []Unseen) {
	s := r.list(ctx, conn, stream)
	defer Close(ctx, s.databases)
	fates := make([][]Fate, len(events))
	for i, e := range events {
		fates[i] = s.fatesOf(ctx, e)
	}
	return fates, s.Unseen
}

// fatesOf returns what each consumer has made of an event. For a consumer of only the old area, that is about the left message.
func (s *survey) fatesOf(ctx context.Context, e Event) []Fate {
	fates := make([]Fate, len(s.Consumers))
	for i, c := range s.Consumers {
		f := c.fateOf(ctx, e)
		takesOnlyLeft := e.Left != nil && !c.takes(e.Subject) && c.takes(e.Left.Subject)
		if f.State == NotSubscribed && takesOnlyLeft {
			f = c.fateOf(ctx, *e.Left)
			f.Detail = fmt.Sprintf("the left message (sequence %d): %s", e.Left.Seq, f.Detail)
		}
		fates[i] = f
	}
	for _, c := range s.OnlyInNATS {
		fates = append(fates, Fate{Identity: c.Identity, State: undecided, Detail: Reading + "; " + moreWithURL})
	}

	order := []string{Parked, Waiting, undecided, Done, NotSubscribed}
	slices.SortStableFunc(fates, func(a, b Fate) int {
		return cmp.Or(slices.Index(order, a.State)-slices.Index(order, b.State), cmp.Compare(a.Name, b.Name))
	})
	return fates
}

// fateOf returns what the consumer has made of one message. The tables of an inbox decide first, because it finishes events beyond its saved
// position. The position decides only if they have no record.
func (c *Consumer) fateOf(ctx context.Context, e Event) Fate {
	f := Fate{Identity: c.Identity}
	if c.Kind == Inbox {
		c.recall(ctx, &f, e.ID)
	}
	if f.State == "" {
		f.State, f.Detail = c.byPosition(e)
	}
	if f.State == Parked || f.State == Waiting {
		f.Wait = c.Wait
	}
	return f
}

// recall sets the state of an event if an inbox has a record of it, or if its records cannot be read.
// Otherwise f.State stays "". A row in the table parked takes precedence over one in processed.
func (c *Consumer) recall(ctx context.Context, f *Fate, id string) {
	db := c.db
	if !db.readsIDs {
		f.State, f.Detail = undecided, "role "+db.role+" needs SELECT on tidegate_inbox.processed"
		return
	}
	const query = `SELECT at, id, left(error, 1000) FROM (SELECT min(at) AS at FROM tidegate_inbox.processed WHERE consumer = $1 AND msg_id = ANY($2)) AS processed
		LEFT JOIN tidegate_inbox.parked ON consumer = $1 AND msg_id = ANY($2)`
	var (
		at      *time.Time
		parked  *int64
		failure *string
	)
	forms := storedForms(id)
	err := db.Conn.QueryRow(ctx, query, f.Name, forms).Scan(&at, &parked, &failure)
	if pgerr.Is(err, pgerr.UntranslatableCharacter) { // its encoding lacks a character, so it has only the hash
		err = db.Conn.QueryRow(ctx, query, f.Name, forms[:1]).Scan(&at, &parked, &failure)
	}
	switch {
	case err != nil:
		f.State, f.Detail = undecided, err.Error()
	case failure != nil:
		f.State, f.Detail, f.Error, f.ParkedID = Parked, "its handler has failed", *failure, *parked
	case parked != nil:
		f.State, f.Detail, f.ParkedID = Waiting, c.describeQueued(ctx, *parked), *parked
	case at != nil:
		f.State, f.Detail = Done, "first received at "+at.UTC().Format(time.RFC3339)+", and applied (unless an operator has discarded it)"
	}
}

// queuedSQL returns whether a row waits behind another, whether its request is under way, and when it is due if that is later.
// A marker waits for the earlier rows of its table, and the later ones wait for it.
const queuedSQL = `SELECT EXISTS (SELECT FROM tidegate_inbox.parked AS e WHERE e.consumer = p.consumer AND e.id < p.id AND (e.aggregate = p.aggregate
			OR e.aggregate LIKE '%/$all' AND starts_with(p.aggregate, left(e.aggregate, -4))
			OR p.aggregate LIKE '%/$all' AND starts_with(e.aggregate, left(p.aggregate, -4)))),
		retry_at IS NOT DISTINCT FROM ` + receiver.SendingSQL + `, CASE WHEN retry_at > now() AND isfinite(retry_at) THEN retry_at END
	FROM tidegate_inbox.parked AS p WHERE consumer = $1 AND id = $2`

// describeQueued says what a row of the table parked waits for, if it has no error.
func (c *Consumer) describeQueued(ctx context.Context, id int64) string {
	if !c.db.reads("parked.aggregate", "parked.retry_at") {
		return c.describeUnapplied()
	}

	var behind, sending bool
	var due *time.Time
	err := c.db.Conn.QueryRow(ctx, queuedSQL, c.Name, id).Scan(&behind, &sending, &due)
	switch {
	case err != nil: // It may have been finished meanwhile.
	case behind && c.Failing == 0:
		return "behind an earlier event, which has not failed"
	case behind:
		return "behind a parked event"
	case c.State != Running:
	case sending:
		return "its request to the application is under way"
	case due != nil:
		return "the application has not taken it yet; it is sent again at " + due.UTC().Format(time.RFC3339)
	}
	return c.describeUnapplied()
}

func (c *Consumer) describeUnapplied() string { return "not applied yet; the consumer is " + c.State }

// byPosition returns the State and the Detail of a Fate from the consumer's position. For an inbox, recall must have found no record, so the
// state is never Done.
func (c *Consumer) byPosition(e Event) (state, detail string) {
	switch {
	case c.unknown != "":
		return undecided, c.unknown
	case e.NotSearched:
		return undecided, "the event's message was not searched"
	case e.Seq == 0:
		return undecided, "the stream no longer has the event"
	case !c.takes(e.Subject):
		return NotSubscribed, "its subjects leave the event out"
	case c.durable != nil:
		return c.byAcknowledgements(e)
	case e.Seq > c.after:
		return Waiting, c.describeUnapplied()
	}
	return undecided, "it is past the event, but has no record of it: it has begun later, or has removed the id"
}

// byAcknowledgements is byPosition for a durable consumer whose filters match the event. The ack floor is checked last, because it also passes
// events that the consumer never got or never acknowledged. In doubt, the state is undecided.
func (c *Consumer) byAcknowledgements(e Event) (state, detail string) {
	info := c.durable
	passed := e.Seq <= info.Delivered.Stream
	switch {
	case e.Seq < info.Config.OptStartSeq, passed && e.At.Before(c.begins()), passed && info.Delivered.Consumer == 0:
		return NotSubscribed, "it has begun after the event"
	case info.Config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy && e.At.Before(info.Created):
		return undecided, "of older events, it gets only the last of each subject"
	case !passed:
		return Waiting, "not delivered yet; the consumer is " + c.State
	case info.Config.AckPolicy == jetstream.AckNonePolicy:
		return undecided, "delivered, but this consumer sends no acknowledgements"
	case c.deliversOnce(), info.Config.MaxDeliver > 0 && info.NumRedelivered > 0:
		return undecided, "delivered; it may have been given up after max_deliver attempts, and NATS does not show which events were"
	case e.Seq <= info.AckFloor.Stream:
		return Done, "acknowledged, unless NATS skipped it or stopped redelivering it"
	}
	return undecided, "delivered; NATS does not show whether it is acknowledged"
}
