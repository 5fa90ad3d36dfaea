// Package invalidation holds the advice for each reason for which PostgreSQL invalidates a slot.
package invalidation

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// advice holds the values of invalidation_reason that max_slot_wal_keep_size does not cause.
var advice = map[string]string{
	"idle_timeout":           "raise idle_replication_slot_timeout or set it to 0",
	"wal_level_insufficient": "set wal_level = logical on the primary and restart it",
	"rows_removed":           "set hot_standby_feedback = on and primary_slot_name on the standby",
}

// Advice returns the change that keeps a slot from being lost again for the same reason. reason is the slot's invalidation_reason,
// which PostgreSQL reports from version 17 on. err may be nil, or the server's error, whose detail names the reason from version 18
// on. If neither has a known reason, the advice is that for removed WAL.
func Advice(reason string, err error) string {
	var detail string
	if pe := (*pgconn.PgError)(nil); errors.As(err, &pe) {
		detail = pe.Detail
	}
	for name, text := range advice {
		if reason == name || strings.Contains(detail, name) {
			return text
		}
	}
	return "raise max_slot_wal_keep_size"
}

// Cause says in words why a slot is lost. reason is its invalidation_reason, or else its wal_status.
func Cause(reason string) string {
	if _, other := advice[reason]; other {
		return "PostgreSQL has invalidated it (" + reason + ")"
	}
	return "PostgreSQL has removed WAL that the bridge had not read"
}
