package inbox

import (
	"context"
	"database/sql"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// lease is the right to apply a consumer's events. An instance that has lost it can begin no further event, but may complete one.
//
// No lock is needed for that, because the lease only prevents double work. Events are applied once and in order even by two
// active instances: the transaction that applies an event also inserts its id, so a second one waits for the outcome; and an
// instance begins an event only when it has seen that the one before it, of the same aggregate, is committed. Only one case
// depends on the lease: an instance that was frozen until the ids of its events were removed.
type lease struct {
	consumer string
	holder   string
	// stream is the streamID of the stream that the sequences belong to.
	stream string
	// done is the message up to which every event was applied or parked when the session began.
	done streamPlace
	// seen is the sequence up to which the stream then had nothing more for this consumer.
	seen uint64
	// subjects holds the subjects of the instance that was active before.
	subjects string
	// saved is the sequence that the table must have, unless it was restored.
	saved uint64
	// offered makes save keep the lease only until another instance takes it.
	offered bool
	// interrupted means that the instance gives up the lease because of an error, and will try again.
	interrupted bool
}

const (
	firstStartSQL = `WITH first AS (INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, stored, subjects) VALUES ($1, $2, $3, $3, $4, $5)
			ON CONFLICT DO NOTHING RETURNING seq)
	SELECT seq FROM first WHERE ` + limitIdleSQL

	knownSQL = `SELECT count(*) FROM tidegate_inbox.reader WHERE consumer = $1`

	// acquireSQL returns the former subjects, because a statement does not see its own changes. $4 and $5 are what admit found.
	// $6: this instance cannot reach its application either, so it leaves an offered lease to others.
	acquireSQL = `WITH taken AS (UPDATE tidegate_inbox.reader
			SET holder = gen_random_uuid(), server = pg_postmaster_start_time(), beat = now(), subjects = $3
			WHERE consumer = $1 AND (beat < now() - $2 * interval '1 ms' OR beat > now() + interval '1 min' OR server <> pg_postmaster_start_time())
				AND stream = $4 AND coalesce(holder::text, '') = $5 AND NOT ($6 AND ` + receiver.OfferedSQL + `)
				AND ` + limitIdleSQL + ` RETURNING *),
		fence AS (INSERT INTO tidegate_inbox.active SELECT consumer, holder, server FROM taken
			ON CONFLICT (consumer) DO UPDATE SET holder = excluded.holder, server = excluded.server)
	SELECT holder::text, stream, seq, stored, seen, (SELECT subjects FROM tidegate_inbox.reader WHERE consumer = $1) FROM taken`

	// $7: the instance stops, and another one may take over at once. $9: it goes on, but offers the lease. $10 is lease.interrupted.
	saveSQL = `UPDATE tidegate_inbox.reader SET stream = $3, seq = $4, stored = $5, seen = $6,
			beat = CASE WHEN $7 AND $10 THEN ` + interruptedSQL + ` WHEN $7 THEN '-infinity' WHEN $9 THEN ` + receiver.OfferSQL + ` ELSE now() END
		WHERE consumer = $1 AND holder = $2::uuid AND server = pg_postmaster_start_time() AND ` + limitIdleSQL + ` AND seq >= $8 RETURNING seq`

	parkedSQL = `SELECT count(error), count(*) - count(error), bool_or(first AND error IS NULL) IS TRUE,
			coalesce(1000 * extract(epoch FROM min(parked_at) FILTER (WHERE error IS NULL AND isfinite(parked_at))), 0)::bigint,
			coalesce(json_agg(aggregate) FILTER (WHERE first AND retry_at <= now()), '[]')::text
		FROM (SELECT aggregate, error, retry_at, parked_at, id = min(id) OVER (PARTITION BY aggregate)
		             AND (id = min(id) OVER earlier OR bool_or(aggregate = markers) OVER earlier IS NOT TRUE) AS first
		        FROM (SELECT id, aggregate, error, retry_at, parked_at, ` + markersSQL + ` AS markers FROM tidegate_inbox.parked WHERE consumer = $1) AS r
		      WINDOW earlier AS (PARTITION BY markers ORDER BY id)) AS p`
)

// acquire waits until this instance is the active one. It returns the first error of a server or of ctx, and the lease is not valid then.
// conn is the reserved connection.
func (c *Consumer) acquire(ctx context.Context, conn Store) (*lease, error) {
	l := &lease{consumer: c.cfg.Name}
	for warned := false; ; {
		if err := c.admit(ctx, conn); err != nil {
			return nil, err
		}
		err := query(ctx, conn, []any{&l.holder, &l.stream, &l.done.seq, &l.done.stored, &l.seen, &l.subjects},
			acquireSQL, c.cfg.Name, c.expiry.Milliseconds(), c.subjects, c.admitted.stream, c.admitted.holder, c.unable())
		if !errors.Is(err, sql.ErrNoRows) {
			l.saved = l.done.seq
			return l, err
		}
		c.clearProblem()
		if !warned && c.shared(ctx, conn) {
			warned = true
			c.log.Warn("standing by until the active instances stop: they have other partitions; give all the same number")
		}
		if !wait(ctx, c.standby) {
			return nil, ctx.Err()
		}
	}
}

// unable reports whether this instance cannot reach its application, so that another one should apply the events.
func (c *Consumer) unable() bool { return c.receiver != nil && c.receiver.Unable() }

// save stores how far all events are finished. It returns errTakenOver if this instance is no longer the active one. last
// releases the lease. done and seen are as in the fields of lease. A table that was set back behind the last save is errTakenOver too.
func (l *lease) save(ctx context.Context, conn Store, done streamPlace, seen uint64, last bool) error {
	var seq uint64
	err := query(ctx, conn, []any{&seq}, saveSQL, l.consumer, l.holder, l.stream, done.seq, done.stored, seen, last, l.saved, l.offered, l.interrupted)
	if err == nil {
		l.saved = seq
	}
	if errors.Is(err, sql.ErrNoRows) {
		return errTakenOver
	}
	return err
}

// parkedTable is what the table parked holds for a consumer.
type parkedTable struct {
	failed, waiting int64
	// drains means that some of the waiting events are not behind a failed one.
	drains bool
	// oldestWaiting is when the first waiting event entered the table, in ms since 1970, or 0.
	oldestWaiting int64
	// due holds the aggregates whose first event is to be tried now.
	due []string
}

func (l *lease) parked(ctx context.Context, conn Store) (t parkedTable, err error) {
	err = query(ctx, conn, []any{&t.failed, &t.waiting, &t.drains, &t.oldestWaiting, fromJSON{&t.due}}, parkedSQL, l.consumer)
	return t, err
}
