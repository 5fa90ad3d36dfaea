package source

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/slot"
)

// NewGuard returns a guard that has seen no server yet.
func (s *Source) NewGuard() *owner.Guard {
	return &owner.Guard{Source: s.Config.Source.Name, Polls: s.Polls()}
}

// ReadServer returns the running server of a connection.
// Timeline and Mappings are set only for a source with a slot.
func (s *Source) ReadServer(ctx context.Context, sql *pgx.Conn) (owner.Server, error) {
	return s.ReadServerOn(ctx, slotlock.None, sql)
}

// ReadServerOn is ReadServer for a holder of the start lock. If it needs a replication connection, it uses that of the lock.
func (s *Source) ReadServerOn(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn) (owner.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	here, err := owner.Read(ctx, sql)
	if err == nil && !s.Polls() {
		here.Timeline, err = s.readTimeline(ctx, lock, sql)
		for _, o := range s.Outboxes {
			here.Mappings = strings.TrimSpace(here.Mappings + " " + o.Mapping)
		}
	}
	return here, err
}

// readTimeline returns the timeline of a primary, or 0. If the server refuses the function for that, as Aurora is reported to, it asks a
// replication connection, which takes one of the server's walsenders for a moment.
func (s *Source) readTimeline(ctx context.Context, lock *slotlock.Lock, sql *pgx.Conn) (timeline uint32, err error) {
	err = sql.QueryRow(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN 0 ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END").Scan(&timeline)
	if !errors.As(err, new(*pgconn.PgError)) {
		return timeline, err
	}
	stream, err := slot.ConnectOn(ctx, lock, s.Slot)
	if err != nil {
		return 0, err
	}
	return stream.System().Timeline, stream.Close()
}
