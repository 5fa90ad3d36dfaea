package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// A name in a database has one position, in one stream. The instances that read this stream own the name. One that reads another
// stream is either their successor or belongs to another environment, and only their signs of life tell which.

// tenure is the stream and the holder in a consumer's row. The holder changes whenever an instance takes a free lease.
type tenure struct {
	// stream is empty while the partitions are in different streams.
	stream string
	holder string
}

var errOtherStream = errors.New("an instance that reads another stream has become active")

const (
	tenureSQL = `SELECT stream, coalesce(holder::text, ''), extract(epoch FROM beat)::text, seq, stored FROM tidegate_inbox.reader WHERE consumer = $1`

	// A refused instance shows itself by a lock that blocks nobody. It ends with the transaction, so nothing stays in a pooled session.
	contestSQL = `SELECT count(pg_sleep($2::bigint / 1000.0)) WHERE pg_try_advisory_xact_lock_shared(hashtext('tidegate_inbox'), hashtext($1))`

	contestedSQL = `SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 2
		AND classid = hashtext('tidegate_inbox')::oid AND objid = hashtext($1)::oid
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))`
)

// admit waits until this instance may compete for the lease, and stores in c.admitted what it found. It begins again if the holder changes
// between its two waits. It takes no lock, so acquireSQL and updateGroup compare c.admitted with the row again.
func (c *Consumer) admit(ctx context.Context, conn Store) error {
	for {
		if err := c.outwaitOtherStream(ctx, conn); err != nil {
			return err
		}
		holder, err := c.outwaitOtherSubjects(ctx, conn)
		if err == nil && holder == c.admitted.holder {
			return nil
		}

		c.admitted = tenure{}
		if err != nil {
			return err
		}
	}
}

// outwaitOtherStream waits while the position belongs to another stream, and sets c.admitted. It writes nothing. It returns a
// configError if instances that read another stream stay active. If their row stops changing for long enough, this instance is admitted as
// their successor.
func (c *Consumer) outwaitOtherStream(ctx context.Context, conn Store) error {
	var before tenure
	var beatBefore string
	var began, changed time.Time
	var silence time.Duration // after which the others count as stopped

	for {
		var found tenure
		var beat string
		var at streamPlace
		if err := query(ctx, conn, []any{&found.stream, &found.holder, &beat, &at.seq, &at.stored}, tenureSQL, c.cfg.Name); err != nil {
			return err
		}
		own, err := c.compare(ctx, found.stream, at)
		if err != nil {
			return err
		}

		switch now := time.Now(); {
		case c.streams[found.stream]:
			c.admitted = found
			return nil
		case began.IsZero() || found.stream != before.stream:
			began = now
			changed = now
			silence = 2 * c.notice
			c.log.Warn("the position belongs to another stream: waiting to see whether its instances have stopped",
				"stream", own, "owner_stream", found.stream)
		case found != before || beat != beatBefore:
			if now.Sub(began) > 3*c.notice { // by now they would have followed a stream that was created again
				return c.refuse(ctx, conn, found, own)
			}
			changed = now
			silence = 6 * c.notice // they were just active, and may only be restarting
		case now.Sub(changed) > silence:
			c.admitted = found
			return nil
		}

		before, beatBefore = found, beat
		if !wait(ctx, c.standby) {
			return ctx.Err()
		}
	}
}

// compare adds id, the streamID of the stored position at, to c.streams if this instance reads that stream. The caller finds the verdict
// there. The returned text is only for messages, and describes the stream that this instance reads.
func (c *Consumer) compare(ctx context.Context, id string, at streamPlace) (string, error) {
	if c.streams[id] {
		return id, nil
	}
	stream, info, err := c.lookUp(ctx)
	if err != nil {
		return "", err
	}
	if own := streamID(info); own != id {
		return own, nil
	}
	same, err := c.unchanged(ctx, stream, at) // a copy from a backup keeps the creation time
	if !same {
		return fmt.Sprintf("a copy of %s without its message %d", id, at.seq), err
	}
	c.streams[id] = true
	return id, nil
}

// refuse lets the owner see this instance for two of its beats, and returns the error for the operator.
func (c *Consumer) refuse(ctx context.Context, conn Store, owner tenure, own string) error {
	var held int
	if err := query(ctx, conn, []any{&held}, contestSQL, c.cfg.Name, 2*c.beat.Milliseconds()); err != nil && !ended(ctx) {
		c.log.Warn("notify the owner", "error", err)
	}
	return &configError{
		fmt.Errorf("in this database the name belongs to running instances that read %s (lease %s), but this one reads %s",
			cmp.Or(owner.stream, "several streams"), owner.holder, own),
		"correct Config.Stream or the NATS address and account, or give this environment its own database or Config.Name; " +
			"to move the consumer to this stream, stop the other instances first",
	}
}

// reportContest logs and counts that another instance is being refused: see refuse. It does so once, however many beats that lasts.
func (s *session) reportContest(ctx context.Context, conn Store) {
	var contested bool
	if query(ctx, conn, []any{&contested}, contestedSQL, s.cfg.Name) != nil {
		return // pg_locks may be forbidden, which must not stop the owner
	}
	if contested && !s.contested {
		s.stats.contested.Add(1)
		s.log.Warn("contested by an instance with this name and database that reads another stream; it was refused: give it its own database or consumer name",
			"stream", s.lease.stream)
	}
	s.contested = contested
}
