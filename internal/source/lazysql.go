package source

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// LazySQL is a connection to PostgreSQL that is opened at its first use, and again after it was closed. One goroutine may use it at a time.
type LazySQL struct {
	source  *Source
	purpose string
	conn    *pgx.Conn
	// unwatched leaves the Silence of the source out.
	unwatched bool
}

// LazySQL returns a connection that is not open yet. purpose becomes a part of its application_name.
func (s *Source) LazySQL(purpose string) LazySQL { return LazySQL{source: s, purpose: purpose} }

// UnwatchedSQL is LazySQL without the Silence of the source. It is for the work beside a running session, whose statements have timeouts of
// their own.
func (s *Source) UnwatchedSQL(purpose string) LazySQL {
	return LazySQL{source: s, purpose: purpose, unwatched: true}
}

// GuardPurpose names the session that a bridge keeps even while it waits. tidegate remove looks for it.
func (s *Source) GuardPurpose() string { return "bridge_" + s.Config.Source.Name }

// Conn returns the open connection.
func (l *LazySQL) Conn(ctx context.Context) (*pgx.Conn, error) {
	if l.conn != nil && !l.conn.IsClosed() {
		return l.conn, nil
	}
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	src := *l.source
	if l.unwatched {
		src.Slot.Waits.Silence = nil
	}
	var err error
	l.conn, err = src.ConnectSQL(ctx, l.purpose)
	return l.conn, err
}

// Close closes the connection if it is open.
func (l *LazySQL) Close(ctx context.Context) {
	if l.conn != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = l.conn.Close(ctx)
		l.conn = nil
	}
}
