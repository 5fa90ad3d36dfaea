package inbox

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// applySeries applies the first event of a lane and then others that are ready, each in a transaction of its own. It saves a round trip
// by sending each commit together with the next claim. That keeps the connection from others, also in a pooler, so a series is
// short. It also ends at a parked lane, which it returns.
func (s *session) applySeries(starting, handling context.Context, l *lane) (parked *lane, err error) {
	end := time.Now().Add(s.beat / 10)
	ctx, cancel := context.WithDeadline(handling, end.Add(s.cfg.Timeout)) // database/sql ends the transaction with it
	defer cancel()

	e := s.queue.first(l)
	tx, err := s.claim(ctx, e)
	for tx != nil {
		// tx has claimed e. Its commit may choose the following event, from the lane next, and claim that in a new transaction.
		var next *lane
		var following *Event
		var claimed int
		limited, cancel := context.WithTimeout(ctx, s.cfg.Timeout)
		err = s.handle(limited, tx, []*Event{e}, func(ctx context.Context) error {
			if !ended(starting) && time.Now().Before(end) && !s.blocksReading(e) {
				next, following = s.queue.following(l)
			}
			if following == nil {
				return tx.commit(ctx)
			}
			if err := tx.chain(ctx, []any{&claimed}, claimSQL, s.claimArgs(following)...); !errors.Is(err, sql.ErrNoRows) {
				return err
			}
			return nil
		})
		cancel()

		if following == nil {
			parked = next
			break
		}
		if err != nil {
			if next != l { // the other lane was taken in vain
				s.queue.ready <- next
			}
			break
		}

		if next == l {
			s.queue.advance(l)
		} else {
			s.queue.finish(l)
		}
		l, e = next, following
		if claimed == 0 { // a repeat, an event behind parked ones, or a lost lease: park tells them apart
			_ = tx.rollback(ctx) // it has written nothing
			tx = nil
			err = s.park(handling, e, nil)
		}
	}

	// Only the last event is unfinished here, and err is the result of its first attempt.
	if err = s.settle(handling, e, err); err == nil {
		s.queue.finish(l)
	}
	return parked, err
}

// following returns what to apply after the first event of l: a lane that is ready, or else l again. A parked lane has no event. Both
// results are nil if nothing follows. A lane other than l is taken from the queue, so the caller must hand it back.
func (q *queue) following(l *lane) (*lane, *Event) {
	if next := q.another(); next != nil {
		if next.parked {
			return next, nil
		}
		return next, q.first(next)
	}
	if events := q.peek(l, 2); len(events) == 2 {
		return l, events[1]
	}
	return nil, nil
}
