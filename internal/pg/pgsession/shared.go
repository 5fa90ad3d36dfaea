package pgsession

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// Shared lends one connection to jobs in turn. While a job keeps it for long, the others get a further one, so that a slow job
// cannot stop them. It is safe for concurrent use.
type Shared struct {
	connect func(context.Context) (*pgx.Conn, error)
	// turn is how long a job may make others wait.
	turn time.Duration
	// brief means that no connection is kept between two jobs.
	brief bool

	mu   sync.Mutex
	idle *pgx.Conn
	// turnEnds is when the latest borrower's turn is over. It is zero if that is no reason to wait.
	turnEnds time.Time
	// returned is closed when a turn ends early.
	returned chan struct{}
	// resets counts the calls of Reset, and losses the connections that came back broken.
	resets, losses int
}

// origin says when a connection was opened, and to which server.
type origin struct {
	resets, losses int
	serverStart    string
}

// originKey is the key of the origin in the custom data of a connection.
const originKey = "tidegate.origin"

// NewShared returns a Shared that is not connected yet.
func NewShared(connect func(context.Context) (*pgx.Conn, error), turn time.Duration) *Shared {
	return &Shared{connect: connect, turn: turn, returned: make(chan struct{})}
}

// NewBrief returns a Shared whose jobs take turns too, but which closes the connection after each.
func NewBrief(connect func(context.Context) (*pgx.Conn, error), turn time.Duration) *Shared {
	s := NewShared(connect, turn)
	s.brief = true
	return s
}

// Borrow returns a connection. The caller must not change the settings of its session, and must pass it to Return.
// It waits until the latest borrower's turn is over, or any connection is returned. An idle connection is not tested, so it may have died.
func (s *Shared) Borrow(ctx context.Context) (*pgx.Conn, error) { return s.borrow(ctx, nil) }

// BorrowWithin is Borrow for a job on which events wait. After patience, it takes a further connection although a turn is not over.
func (s *Shared) BorrowWithin(ctx context.Context, patience time.Duration) (*pgx.Conn, error) {
	return s.borrow(ctx, time.After(patience))
}

// borrow stops waiting for a turn when enough delivers. enough may be nil.
func (s *Shared) borrow(ctx context.Context, enough <-chan time.Time) (*pgx.Conn, error) {
	s.mu.Lock()
	for waits := true; waits && time.Now().Before(s.turnEnds); {
		returned := s.returned
		over := time.After(time.Until(s.turnEnds))
		s.mu.Unlock()
		select {
		case <-returned:
		case <-over:
		case <-enough:
			waits = false
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		s.mu.Lock()
	}

	conn := s.idle
	s.idle = nil
	s.turnEnds = time.Now().Add(s.turn)
	from := origin{resets: s.resets, losses: s.losses}
	s.mu.Unlock()
	if conn != nil {
		return conn, nil
	}

	conn, err := s.open(ctx, from)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endTurn()
	}
	return conn, err
}

func (s *Shared) open(ctx context.Context, from origin) (*pgx.Conn, error) {
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := conn.QueryRow(ctx, "SELECT pg_catalog.pg_postmaster_start_time()::text").Scan(&from.serverStart); err != nil {
		Close(conn)
		return nil, fmt.Errorf("read the start time of the server: %w", err)
	}
	conn.PgConn().CustomData()[originKey] = from
	return conn, nil
}

// Return takes a connection back, in any state. It keeps none to a standby, because the address may soon lead to the primary again.
// conn must not be nil. It is closed if it is busy, in a transaction or from before a Reset, or if another one is idle.
func (s *Shared) Return(conn *pgx.Conn) {
	if s.brief { // before the turn ends, so that the next job's connection is not a second one
		Close(conn)
	}

	pg := conn.PgConn()
	usable := !pg.IsClosed() && !pg.IsBusy() && pg.TxStatus() == 'I'
	s.mu.Lock()
	if pg.IsClosed() {
		s.losses++
	}
	current := originOf(conn).resets == s.resets && !Standby(pg)
	keeps := usable && current && s.idle == nil
	if keeps {
		s.idle = conn
	}
	s.endTurn()
	s.mu.Unlock()
	if !keeps {
		Close(conn)
	}
}

// endTurn wakes the jobs that wait. The caller holds the lock.
func (s *Shared) endTurn() {
	s.turnEnds = time.Time{}
	close(s.returned)
	s.returned = make(chan struct{})
}

// Reset closes the idle connection now, and the borrowed ones when they return.
func (s *Shared) Reset() {
	s.mu.Lock()
	conn := s.idle
	s.idle = nil
	s.resets++
	s.mu.Unlock()
	if conn != nil {
		Close(conn)
	}
}

// ServerRun names the server of a borrowed connection. The name changes if the server may have crashed, restarted or been replaced.
func ServerRun(conn *pgx.Conn) string {
	from := originOf(conn)
	return fmt.Sprint(from.serverStart, "/", from.losses)
}

func originOf(conn *pgx.Conn) origin {
	from, _ := conn.PgConn().CustomData()[originKey].(origin)
	return from
}
