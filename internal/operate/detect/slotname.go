package detect

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/slot"
)

// ForeignSlots returns the names of the server's slots that a bridge of this database cannot read. All databases of a server share
// the names of slots.
func ForeignSlots(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	rows, err := conn.Query(ctx, `SELECT slot_name::text FROM pg_replication_slots s
		WHERE (database = current_database() AND plugin = $1 AND NOT temporary AND to_jsonb(s) ->> 'two_phase' IS DISTINCT FROM 'true') IS NOT TRUE`, slot.Plugin)
	if err != nil {
		return nil, fmt.Errorf("list slots: %w", err)
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

var notInSlotName = regexp.MustCompile(`[^a-z0-9_]+`)

// FreeSlotName returns wanted if it is not taken. Otherwise it appends the database's name and, if necessary, a number.
func FreeSlotName(wanted, database string, taken []string) string {
	if !slices.Contains(taken, wanted) {
		return wanted
	}
	stem := wanted + "_" + notInSlotName.ReplaceAllString(strings.ToLower(database), "_")
	stem = stem[:min(len(stem), 56)] // a name has at most 63 characters
	name := stem
	for n := 2; slices.Contains(taken, name); n++ {
		name = fmt.Sprintf("%s_%d", stem, n)
	}
	return name
}
