package source

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// BorrowSQL returns a connection that has just answered: the shared one if there is one, and otherwise a new one that is named after purpose.
// The caller passes it to ReturnSQL. If the shared connection does not answer, it is closed and replaced, once.
func (s *Source) BorrowSQL(ctx context.Context, purpose string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	if s.Shared == nil {
		return s.ConnectSQL(ctx, purpose)
	}
	sql, err := s.Shared.Borrow(ctx)
	if err != nil || sql.Ping(ctx) == nil {
		return sql, err
	}
	CloseSQL(ctx, sql)
	s.Shared.Return(sql)
	return s.Shared.Borrow(ctx)
}

// ReturnSQL ends the use of a connection from BorrowSQL. sql may be nil.
func (s *Source) ReturnSQL(ctx context.Context, sql *pgx.Conn) {
	switch {
	case sql == nil:
	case s.Shared == nil:
		CloseSQL(ctx, sql)
	default:
		s.Shared.Return(sql)
	}
}

// Borrow returns the source's shared connection if there is one, and otherwise Conn. The caller calls done after its statements.
// Unlike BorrowSQL, it does not check that the connection still answers.
func (l *LazySQL) Borrow(ctx context.Context) (sql *pgx.Conn, done func(), err error) {
	shared := l.source.Shared
	if shared == nil {
		sql, err = l.Conn(ctx)
		return sql, func() {}, err
	}
	bounded, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	sql, err = shared.Borrow(bounded)
	return sql, func() { shared.Return(sql) }, err
}
