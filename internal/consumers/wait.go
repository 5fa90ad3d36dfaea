package consumers

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// Wait says why a running inbox delivers no event to its application.
type Wait struct {
	// Cause is one of package receiver, or one of those below.
	Cause string `json:"cause"`
	// Problem is the cause as a sentence about the consumer. It has no text from the database.
	Problem string `json:"problem"`
	// Reason is the application's answer, which may quote a payload.
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`
}

const (
	// causeDown is all that the lease tells: the application is unreachable or unhealthy.
	causeDown = "down"
	// causeUnknown stands for a stored cause that this release does not know, so that the label of a metric has few values.
	causeUnknown = "unknown"
)

// causes holds what each cause means for the application, and what to do.
var causes = map[string]struct{ which, advice string }{
	receiver.Unreachable:  {"cannot be reached", "Start the application, or correct --to of tidegate deliver. If it runs but is too busy to answer, lower --workers."},
	receiver.Unhealthy:    {"fails its health check", "Repair the application, or correct --to or --health-path of tidegate deliver."},
	receiver.Unauthorized: {"denies access", "Give tidegate deliver the token that the application expects, and exempt the route from CSRF protection."},
	receiver.Redirected:   {"answers with a redirect", "Set --to of tidegate deliver to the final URL, or add a --header that the application needs. Exempt the route from any login page."},
	receiver.Refusing:     {"refuses every event", "Look in the application's log for the cause, such as a rate limit, maintenance, a missing route or a login page."},
	causeDown:             {"is down", "Start or repair the application. The log of tidegate deliver says what has failed."},
	causeUnknown:          {"takes no events", "The log of tidegate deliver says why."},
}

func newWait(cause string) *Wait {
	if _, known := causes[cause]; !known {
		cause = causeUnknown
	}
	return &Wait{Cause: cause, Problem: "it waits for its application, which " + causes[cause].which}
}

// Advice returns what an operator should do.
func (w *Wait) Advice() string {
	advice := causes[w.Cause].advice + " Delivery then resumes by itself."
	switch w.Cause {
	case receiver.Unauthorized, receiver.Redirected, receiver.Refusing:
		// While no other event is sent, one refused event looks like a general refusal.
		advice += " If only one event is refused, as by a firewall, tidegate consumers show lists it, and you can discard it."
	}
	return advice
}

// String returns the problem with its reason. The caller escapes it.
func (w *Wait) String() string {
	if w.Reason == "" {
		return w.Problem
	}
	return w.Problem + ": " + w.Reason
}

const (
	// reportLasts is how long a stored wait counts. The active instance renews it every second.
	reportLasts = 5 * time.Second

	// reportedSQL casts nothing, so that a damaged value raises no error.
	reportedSQL = `SELECT consumer, now(), coalesce(left(waits_for->>'cause', 100), ''), coalesce(left(waits_for->>'reason', 1000), ''),
			coalesce(left(waits_for->>'since', 100), ''), coalesce(left(waits_for->>'at', 100), '')
		FROM tidegate_inbox.reader WHERE waits_for IS NOT NULL`

	offeredSQL = `SELECT consumer FROM tidegate_inbox.reader WHERE ` + receiver.OfferedSQL

	// allUnableSQL returns the consumers with partitions of which no instance can reach its application.
	allUnableSQL = `SELECT consumer FROM tidegate_inbox.sharing JOIN tidegate_inbox.reader USING (consumer, holder)
		WHERE state @? '$.members[*].unable' AND NOT state @? '$.members[*] ? (!exists(@.unable))'`
)

// waits returns the waits of the inboxes by their names. They mean nothing for a stopped one.
// A current report in the column waits_for replaces causeDown, which says less. Optional columns that are missing or not readable are skipped.
func (db *Database) waits(ctx context.Context) (map[string]*Wait, error) {
	query := offeredSQL
	if db.reads("reader.holder", "sharing.consumer", "sharing.holder", "sharing.state") {
		query += " UNION " + allUnableSQL
	}
	rows, _ := db.Conn.Query(ctx, query) // CollectRows returns the error
	down, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, err
	}

	waits := map[string]*Wait{}
	for _, name := range down {
		waits[name] = newWait(causeDown)
	}
	if !db.reads("reader.waits_for") {
		return waits, nil
	}

	var name string
	var now time.Time
	var stored storedWait
	rows, _ = db.Conn.Query(ctx, reportedSQL) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&name, &now, &stored.cause, &stored.reason, &stored.since, &stored.at}, func() error {
		if w := stored.current(now); w != nil {
			waits[name] = w
		}
		return nil
	})
	return waits, err
}

// storedWait holds the members of the column waits_for.
type storedWait struct{ cause, reason, since, at string }

// current returns the wait, or nil if no instance has renewed it. now is the database's time.
func (s storedWait) current(now time.Time) *Wait {
	at, err := time.Parse(time.RFC3339, s.at)
	if err != nil || now.Sub(at).Abs() > reportLasts {
		return nil
	}

	w := newWait(s.cause)
	w.Reason = s.reason
	const century = 100 * 365 * 24 * time.Hour // JSON cannot hold every time that can be parsed
	if since, err := time.Parse(time.RFC3339, s.since); err == nil && now.Sub(since).Abs() < century {
		w.Since = since.UTC()
	}
	return w
}

// dropIdleWaits removes the wait of each inbox whose application is down while it has no event for it.
func (s *survey) dropIdleWaits() {
	for _, c := range s.Consumers {
		idle := c.Oldest.IsZero() && c.Failing+c.Waiting == 0
		if c.Wait != nil && c.Wait.Cause == causeDown && idle {
			c.Wait = nil
		}
	}
}
