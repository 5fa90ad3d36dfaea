// Package inboxes shows, retries and discards the parked events of a consumer of package inbox, through that package. It needs no NATS.
package inboxes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
)

// Inbox is an open consumer. Errors are *exitcode.Error.
type Inbox struct {
	Name    string
	Running bool

	consumer *inbox.Consumer
	pool     *pgxpool.Pool
}

// Open finds a consumer by its name. A database of the reader's URLs takes precedence over that of the source.
func Open(ctx context.Context, r *consumers.Reader, name string) (*Inbox, error) {
	databases, unseen := r.Connect(ctx)
	defer consumers.Close(ctx, databases)
	var found []*consumers.Database
	in := &Inbox{Name: name}
	for _, db := range databases {
		meantAnother := len(found) > 0 || len(unseen) > 0
		if !db.Named && meantAnother {
			break
		}
		c, err := db.Find(ctx, name)
		if err != nil {
			return nil, errorpolicy.ToExit(err)
		}
		if c != nil {
			found, in.Running = append(found, db), c.State == consumers.Running
		}
	}
	switch {
	case len(found) == 1:
		return in, in.connect(ctx, found[0])
	case len(found) > 1:
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("both %s and %s have an inbox %q", found[0].Name, found[1].Name, name), Hint: "give only one --inbox-url"}
	case len(unseen) > 0:
		return nil, &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("look for inbox %q: %s", name, unseen[0].What), Hint: unseen[0].Hint}
	}
	return nil, &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("there is no inbox %q", name),
		Hint: "tidegate consumers lists the names, and --inbox-url adds a database. A consumer of kind jetstream parks nothing: NATS delivers its events again",
	}
}

func (in *Inbox) connect(ctx context.Context, db *consumers.Database) error {
	settings, err := pgxpool.ParseConfig("")
	if err != nil {
		return err
	}
	settings.ConnConfig = db.Conn.Config()
	if in.pool, err = pgxpool.NewWithConfig(ctx, settings); err != nil {
		return err
	}
	var unused struct{ jetstream.JetStream } // the consumer is never run
	in.consumer, err = inbox.New(unused, inbox.Pgx(in.pool, nil), inbox.Config{Name: in.Name, Stream: "unused"})
	return err
}

// Close closes the connections.
func (in *Inbox) Close() { in.pool.Close() }

// Event is a parked event, and what has become of it.
type Event struct {
	inbox.Parked
	Body    []byte `json:"body_base64,omitempty"`
	Outcome string `json:"outcome,omitempty"`
}

// The outcomes.
const (
	Requested = "requested"
	Finished  = "finished" // it is no longer parked
	Failed    = "failed"
	Discarded = "discarded"
)

// Parked returns the failed events with some ids, or without ids all. It fails if one of them is not there.
func (in *Inbox) Parked(ctx context.Context, ids ...int64) ([]Event, error) {
	all, err := in.consumer.Parked(ctx)
	if err != nil {
		return nil, in.explain(err, "SELECT")
	}
	events := []Event{}
	for _, p := range all {
		if len(ids) == 0 || slices.Contains(ids, p.ID) {
			events = append(events, Event{Parked: p})
		}
	}
	for _, id := range ids {
		if !slices.Contains(idsOf(events), id) {
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("inbox %q has no failed event %d", in.Name, id), Hint: "tidegate consumers show lists them; nothing was changed"}
		}
	}
	return events, nil
}

// ReadBody adds the payload to an event.
func (in *Inbox) ReadBody(ctx context.Context, e *Event) error {
	const query = "SELECT (SELECT body FROM tidegate_inbox.parked WHERE consumer = $1 AND id = $2)"
	return in.explain(in.pool.QueryRow(ctx, query, in.Name, e.ID).Scan(&e.Body), "SELECT")
}

// Retry makes events due. If the consumer runs, it waits for at most a time until each has been tried.
func (in *Inbox) Retry(ctx context.Context, events []Event, wait time.Duration) error {
	if _, err := in.consumer.Retry(ctx, idsOf(events)...); err != nil {
		return in.explain(err, "UPDATE")
	}
	for end := time.Now().Add(wait); ; {
		open, err := in.updateOutcomes(ctx, events)
		hopeful := in.Running && time.Now().Before(end)
		if err != nil || !open || !hopeful {
			return err
		}
		if err := retry.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
}

func (in *Inbox) updateOutcomes(ctx context.Context, events []Event) (open bool, err error) {
	all, err := in.Parked(ctx)
	if err != nil {
		return false, err
	}
	parked := map[int64]inbox.Parked{}
	for _, e := range all {
		parked[e.ID] = e.Parked
	}
	for i := range events {
		e := &events[i]
		switch now, stays := parked[e.ID]; {
		case !stays:
			e.Outcome = Finished
		case now.Attempts > e.Attempts || e.Outcome == Failed:
			e.Parked, e.Outcome = now, Failed
		default:
			e.Outcome, open = Requested, true
		}
	}
	return open, nil
}

// Discard deletes events. One that the consumer has applied meanwhile is Finished.
func (in *Inbox) Discard(ctx context.Context, events []Event) error {
	for i := range events {
		n, err := in.consumer.Discard(ctx, events[i].ID)
		if err != nil {
			return in.explain(err, "DELETE")
		}
		events[i].Outcome = Discarded
		if n == 0 {
			events[i].Outcome = Finished
		}
	}
	return nil
}

func idsOf(events []Event) (ids []int64) {
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

func (in *Inbox) explain(err error, privilege string) error {
	if pg, is := errors.AsType[*pgconn.PgError](err); !is || pg.Code != "42501" {
		return errorpolicy.ToExit(err)
	}
	role := in.pool.Config().ConnConfig.User
	return &exitcode.Error{
		Code: exitcode.Postgres, Err: fmt.Errorf("role %s may not %s the parked events of inbox %q", role, strings.ToLower(privilege), in.Name),
		Hint: fmt.Sprintf("pass the consumer's own database URL with --inbox-url, or run: GRANT %s ON tidegate_inbox.parked TO %s;", privilege, pgquote.Ident(role)),
	}
}
