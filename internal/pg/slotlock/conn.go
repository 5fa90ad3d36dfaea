package slotlock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// errNoConn is the error of a statement for None, or for a lock whose connection a stream has taken.
var errNoConn = errors.New("the start lock has no connection of its own")

// beginTurn waits until no other goroutine uses the connection.
func (l *Lock) beginTurn(ctx context.Context) error {
	select {
	case l.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *Lock) endTurn() { <-l.turn }

// query returns the only row of a statement on the locked connection. If that connection has ended, the error is ErrLost.
func (l *Lock) query(ctx context.Context, timeout time.Duration, statement string) ([][]byte, error) {
	if l.turn == nil {
		return nil, errNoConn
	}
	if err := l.beginTurn(ctx); err != nil {
		return nil, err
	}
	defer l.endTurn()
	if l.handedOver {
		return nil, errNoConn
	}
	if l.pg == nil {
		return nil, ErrLost
	}

	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := l.pg.Exec(asking, statement).ReadAll() // a walsender has only the simple protocol
	switch {
	case err != nil && l.pg.IsClosed() && ctx.Err() == nil:
		return nil, fmt.Errorf("%w: %w", ErrLost, err)
	case err != nil:
		return nil, err
	case len(results) != 1 || len(results[0].Rows) != 1:
		return nil, errors.New("query the locked connection: want one row")
	}
	return results[0].Rows[0], nil
}

// Loan is the use of a replication connection. Until it ends with Return or HandOver, the lock sends no ping, and Check waits.
type Loan struct {
	Conn *pgconn.PgConn

	// lock is nil if Conn is the borrower's own.
	lock  *Lock
	ended sync.Once
}

// Borrow returns the connection of the lock. It calls dial for a lock that has none yet. It also calls dial for None, and after
// a stream has taken the lock's connection; the new one is then the caller's own.
func (l *Lock) Borrow(ctx context.Context, dial func() (*pgconn.PgConn, error)) (*Loan, error) {
	if l.turn == nil {
		return own(dial())
	}
	if err := l.beginTurn(ctx); err != nil {
		return nil, err
	}
	if l.handedOver {
		l.endTurn()
		return own(dial())
	}

	var err error
	if l.pg == nil {
		l.pg, err = dial()
	} else if l.pg.IsClosed() {
		err = ErrLost
	}
	if err != nil {
		l.endTurn()
		return nil, err
	}
	return &Loan{Conn: l.pg, lock: l}, nil
}

// own returns the loan of a connection that no lock has, or err.
func own(pg *pgconn.PgConn, err error) (*Loan, error) {
	if err != nil {
		return nil, err
	}
	return &Loan{Conn: pg}, nil
}

// Return gives the connection back to its lock, or closes it if it has none. It does nothing if the loan has ended.
func (l *Loan) Return() {
	l.ended.Do(func() {
		if l.lock == nil {
			pgsession.Close(l.Conn)
			return
		}
		l.lock.endTurn()
	})
}

// HandOver makes the borrower the owner of the connection. The lock then lasts until the borrower closes it.
func (l *Loan) HandOver() {
	l.ended.Do(func() {
		if l.lock != nil {
			l.lock.handedOver = true
			l.lock.stopPings()
			l.lock.endTurn()
		}
	})
}
