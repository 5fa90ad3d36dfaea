package pgsession

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Loans passes requests for a connection to owners that have no use for theirs at the moment. Such an owner receives from the channel, and
// answers each Loan with Grant or Refuse. A nil Loans has no owners.
type Loans chan *Loan

// Loan is one request for a connection.
type Loan struct {
	answer   chan *pgx.Conn
	returned chan struct{}
	// abandoned is closed when the owner no longer waits for the connection.
	abandoned <-chan struct{}
}

// loanKey is the key of the *Loan in the custom data of a connection that is lent.
const loanKey = "tidegate.loan"

// Borrow returns the connection of an owner that is waiting right now, or nil. The caller must not change the settings of its session,
// and must pass it to Return.
func (l Loans) Borrow() *pgx.Conn {
	loan := &Loan{answer: make(chan *pgx.Conn, 1), returned: make(chan struct{})}
	select {
	case l <- loan:
		return <-loan.answer
	default:
		return nil
	}
}

// Return gives a connection back to its owner, and reports false if it is not from Borrow. A connection that is still busy or in a
// transaction is closed first.
func (l Loans) Return(ctx context.Context, conn *pgx.Conn) bool {
	pg := conn.PgConn()
	loan, isLent := pg.CustomData()[loanKey].(*Loan)
	if !isLent {
		return false
	}

	if pg.IsBusy() || pg.TxStatus() != 'I' {
		disconnect(ctx, conn)
	}
	select {
	case loan.returned <- struct{}{}:
	case <-loan.abandoned:
		disconnect(ctx, conn)
	}
	return true
}

// Grant lends a connection, and waits until it is returned. If ctx ends first, it reports false, and the connection belongs to the borrower.
func (l *Loan) Grant(ctx context.Context, conn *pgx.Conn) (returned bool) {
	l.abandoned = ctx.Done()
	conn.PgConn().CustomData()[loanKey] = l
	l.answer <- conn
	select {
	case <-l.returned:
		return true
	case <-ctx.Done():
		return false
	}
}

// Refuse lets the borrower go without a connection.
func (l *Loan) Refuse() { l.answer <- nil }
