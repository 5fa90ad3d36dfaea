package source

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	// decodeTrials is how often decoding must fail in the same way, with decodePause in between, before the failure counts as lasting.
	decodeTrials = 3
	decodePause  = 500 * time.Millisecond
	// decodeChanges bounds a trial. A bridge comes close to the place that it cannot pass, so that place is near the slot's position.
	decodeChanges = 100_000
)

// Undecodable returns why PostgreSQL cannot decode the slot, or "" if that is not shown. It decodes a temporary copy of the slot, for at most
// limit in each trial, so it neither takes the slot nor moves it. Without room for that copy, it shows nothing.
// Every doubt gives "", also a timeout or a failed login, because tidegate recover takes any other result for a slot that has to be replaced.
//
// The cause is damaged WAL, or a bug of PostgreSQL. If the file is restored from an archive, or the bug is fixed, the bridge continues by itself.
// A recovery replaces the slot instead, which loses the events of deleted rows.
func Undecodable(ctx context.Context, cfg *config.Config, limit time.Duration) string {
	c := SlotConfig(cfg, slog.New(slog.DiscardHandler))
	c.URL = cmp.Or(c.ReplicationURL, c.URL) // its role may read slots
	sql, err := slot.ConnectSQL(ctx, c, "decode")
	if err != nil {
		return ""
	}
	defer CloseSQL(ctx, sql)

	// The features' publication is left out. A failure that only it causes needs no new slot, because geometry: lookup does without it.
	publications := []string{c.Publication}
	if len(cfg.Tables) > 0 {
		publications = append(publications, cfg.Slot.TablesPublication)
	}
	first := decodeCopy(ctx, sql, c.Slot, publications, limit)
	if first != nil && first.Code == "42704" { // undefined_object: a publication is newer than the slot's position
		publications = publications[:1]
		first = decodeCopy(ctx, sql, c.Slot, publications, limit)
	}
	if first == nil || !isOfWAL(first) {
		return ""
	}

	for range decodeTrials - 1 {
		if retry.Sleep(ctx, decodePause) != nil {
			return ""
		}
		again := decodeCopy(ctx, sql, c.Slot, publications, limit)
		if again == nil || again.Code != first.Code || again.Routine != first.Routine {
			return ""
		}
	}
	return fmt.Sprintf("PostgreSQL cannot decode slot %s: %s (SQLSTATE %s). Unless that is repaired on the server, only a new slot helps", c.Slot, first.Message, first.Code)
}

// isOfWAL reports whether an error of decoding is an internal error, damaged data, or a missing file of the WAL. A pooler's errors name no routine.
func isOfWAL(e *pgconn.PgError) bool {
	if e.Code == "58P01" { // undefined_file, which may also be a library
		return e.Routine == "wal_segment_open"
	}
	return strings.HasPrefix(e.Code, "XX") && e.Routine != ""
}

// decodeCopy returns the error with which the server ends the decoding of a copy of the slot. It returns nil after success, and after a failure of
// any other step. The server drops a temporary slot after an error, and the transaction keeps a pooler on one session.
func decodeCopy(ctx context.Context, sql *pgx.Conn, name string, publications []string, limit time.Duration) (failure *pgconn.PgError) {
	trial := "tidegate_trial_" + strings.ToLower(rand.Text())
	_ = pgx.BeginFunc(ctx, sql, pgsession.Within(ctx, limit, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT pg_copy_logical_replication_slot($1, $2, true)", name, trial); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "SELECT count(*) FROM pg_logical_slot_peek_binary_changes($1, NULL, $2, 'proto_version', '1', 'publication_names', $3)",
			trial, decodeChanges, pgquote.Idents(publications...))
		if err != nil {
			failure, _ = errors.AsType[*pgconn.PgError](err)
			return err
		}
		_, err = tx.Exec(ctx, "SELECT pg_drop_replication_slot($1)", trial)
		return err
	}))
	return failure
}
