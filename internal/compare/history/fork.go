package history

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// CoveredBefore returns a time on the database's clock before which every transaction that a checkpoint covers has committed. The second
// allows for commits that overtake each other. Only in a checkpoint that was stored without CommittedBy does the bridge's clock stand in.
func CoveredBefore(cp *publish.Checkpoint) time.Time {
	by := cmp.Or(cp.CommittedBy, cp.WrittenAt)
	if cp.CommittedAt.After(by) {
		by = cp.CommittedAt
	}
	return by.Add(time.Second)
}

// FindFork sets Fork if the slot holds a transaction that is younger than the checkpoint that covers it. That is the only sign of data
// files that were restored with their slot and timeline, once the new WAL has outgrown the lost one. The slot must be free, and does not advance.
// It reads nothing if the slot has passed the checkpoint, or if Lacks shows the divergence already.
// tablesPublication is that of the checkpoint's ledger.
func (s *Server) FindFork(ctx context.Context, sql *pgx.Conn, c slot.Config, cp *publish.Checkpoint, tablesPublication string) error {
	if cp.Position.IsZero() || cp.Position.Commit < s.Confirmed || s.Lacks(cp.Position) != "" {
		return nil
	}
	// From PostgreSQL 15 on, the slot leaves out transactions that no publication has a change of. A bridge stops at any that it is sent.
	for _, others := range [][]string{{tablesPublication, c.Features}, {tablesPublication}, {c.Features}} {
		if slices.Contains(others, "") {
			continue
		}
		err := s.findFork(ctx, sql, c.Slot, pgquote.Idents(append(others, c.Publication)...), cp)
		// If the server refuses to decode with these publications, fewer are tried.
		if !errors.As(err, new(*pgconn.PgError)) {
			return err
		}
	}
	err := s.findFork(ctx, sql, c.Slot, pgquote.Ident(c.Publication), cp)
	if pgerr.Is(err, pgerr.UndefinedObject) { // the drift check reports a missing publication
		return nil
	}
	return err
}

// findFork reads the transactions that the slot would send again, up to the checkpoint's position. At the first one that has committed after
// CoveredBefore, it sets s.Fork to just after the commit before it, or else to the slot's confirmed LSN. publications is a quoted list.
func (s *Server) findFork(ctx context.Context, sql *pgx.Conn, slot, publications string, cp *publish.Checkpoint) error {
	options := "'proto_version', '1', 'publication_names', $3::text"
	if outboxsql.Major(sql) >= 15 { // for the transactions of heartbeats
		options += ", 'messages', 'true'"
	}
	// A Begin message is the letter B, the commit's LSN, and its time in microseconds since 2000.
	rows, _ := sql.Query(ctx, `SELECT data FROM pg_logical_slot_peek_binary_changes($1, $2::text::pg_lsn, NULL, `+options+`)
		WHERE get_byte(data, 0) = 66`, slot, (cp.Position.Commit + 1).String(), publications)
	var begin []byte
	shared := s.Confirmed // both histories have the WAL before it
	covered := CoveredBefore(cp).Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Microseconds()
	_, err := pgx.ForEachRow(rows, []any{&begin}, func() error {
		switch commit := decoder.LSN(binary.BigEndian.Uint64(begin[1:])); {
		case s.Fork != 0 || commit > cp.Position.Commit:
		case int64(binary.BigEndian.Uint64(begin[9:])) > covered:
			s.Fork = shared
		default:
			shared = commit + 1
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read what slot %s sends again: %w", slot, err)
	}
	return nil
}
