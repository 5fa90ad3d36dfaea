// Package inboxes shows, retries and discards the parked events of a consumer of package inbox, and forgets a retired one. It needs no NATS.
package inboxes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// ErrNotFound means that every database was read, and none has the inbox.
var ErrNotFound = errors.New("no known database has a consumer")

// Inbox is an open consumer. Errors are *exitcode.Error.
type Inbox struct {
	Name     string
	Stream   string
	Database string
	Running  bool
	// Unapplied counts the parked and the waiting events.
	Unapplied int64
	// Wait is set if the inbox was waiting for its application when it was opened.
	Wait *consumers.Wait

	reader   *consumers.Reader
	consumer *inbox.Consumer
	pool     *pgxpool.Pool
}

// Open finds a consumer by its name. A database of the reader's URLs takes precedence over that of the source. The source's comes last, and is not
// searched if a database could not be read, because the consumer may be in that one. It is an error if two have the name. The caller closes the
// result, unless there is an error.
func Open(ctx context.Context, r *consumers.Reader, name string) (*Inbox, error) {
	databases, unseen := r.Connect(ctx)
	defer consumers.Close(ctx, databases)
	var found []*consumers.Database
	in := &Inbox{Name: name, reader: r}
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
			found = append(found, db)
			in.Stream, in.Database = c.Stream, db.Name
			in.Running = c.State == consumers.Running
			in.Unapplied = c.Failing + c.Waiting
			in.Wait = c.Wait
		}
	}

	switch {
	case len(found) == 1:
		return in, in.connect(ctx, found[0])
	case len(found) > 1:
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("both %s and %s have a consumer %q", found[0].Name, found[1].Name, name), Hint: "give only one --inbox-url"}
	case len(unseen) > 0:
		return nil, &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("look for consumer %q: %s", name, unseen[0].What), Hint: unseen[0].Hint}
	}
	return nil, &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("%w %q", ErrNotFound, name),
		Hint: "tidegate consumers lists the names, and --inbox-url adds a database. A consumer of kind jetstream parks nothing: NATS delivers its events again, and nats consumer rm removes it",
	}
}

// connect opens a separate pool for the inbox, because Open closes db's connection.
func (in *Inbox) connect(ctx context.Context, db *consumers.Database) (err error) {
	if in.pool, err = pgsession.OpenPool(ctx, func(c *pgxpool.Config) { c.ConnConfig = db.Conn.Config() }); err != nil {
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
	// NotFailed is set if the event only waits. It then has no error.
	NotFailed bool `json:"not_failed,omitempty"`
	// MayBeApplied is set if the event was Discarded after a request that the application may still complete.
	MayBeApplied bool `json:"may_be_applied,omitempty"`
	// ReadAt is when the event was read. Like its other times, it is by the database's clock.
	ReadAt time.Time `json:"-"`
}

// The outcomes.
const (
	Requested = "requested"
	Finished  = "finished" // it is no longer parked
	Failed    = "failed"
	Discarded = "discarded"
)

// Parked returns the failed events.
func (in *Inbox) Parked(ctx context.Context) ([]Event, error) {
	all, err := in.consumer.Parked(ctx)
	var now time.Time
	if err == nil && len(all) > 0 {
		err = in.pool.QueryRow(ctx, "SELECT now()").Scan(&now)
	}
	events := []Event{}
	for _, p := range all {
		events = append(events, Event{Parked: p, ReadAt: now})
	}
	return events, in.explain(err, "read the parked events of")
}

// ReadBody adds the payload to an event.
func (in *Inbox) ReadBody(ctx context.Context, e *Event) error {
	const query = "SELECT (SELECT body FROM tidegate_inbox.parked WHERE consumer = $1 AND id = $2)"
	return in.explain(in.pool.QueryRow(ctx, query, in.Name, e.ID).Scan(&e.Body), "read the parked events of")
}

func idsOf(events []Event) (ids []int64) {
	for _, e := range events {
		ids = append(ids, e.ID)
	}
	return ids
}

// explain adds an exit code to an error; nil stays nil. For a missing privilege, action completes "role R may not … consumer C".
func (in *Inbox) explain(err error, action string) error {
	if !pgerr.Is(err, pgerr.InsufficientPrivilege) {
		return errorpolicy.ToExit(err)
	}
	role := pgrole.OfConfig(&in.pool.Config().ConnConfig.Config)
	return &exitcode.Error{
		Code: exitcode.Postgres, Err: fmt.Errorf("role %s may not %s consumer %q", role, action, in.Name),
		Hint: consumers.GrantHint(role),
	}
}
