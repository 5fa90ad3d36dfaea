package detect

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// zoneNotesTimeout is the longest that ZoneNotes delays a command.
const zoneNotesTimeout = 10 * time.Second

// ZoneNotes serves a command that selects rows by their time. It returns a sentence for each outbox whose times have no zone, which names
// the zone that they are read in. It logs a warning if the table contradicts that zone. It passes over what it cannot read, because the
// command reports that itself.
func ZoneNotes(ctx context.Context, src *source.Source) (notes []string) {
	ctx, cancel := context.WithTimeout(ctx, zoneNotesTimeout)
	defer cancel()
	conn, err := slot.ConnectSQL(ctx, src.Slot, "zone")
	if err != nil {
		return nil
	}
	defer source.CloseSQL(ctx, conn)

	var serverZone string
	if err := conn.QueryRow(ctx, "SELECT "+outboxsql.ServerZone).Scan(&serverZone); err != nil {
		return nil
	}

	for _, o := range src.Kept() {
		t, err := outboxsql.Open(ctx, conn, o.Spec())
		if err != nil {
			continue
		}
		columns := ColumnsWithoutZone(t)
		if len(columns) == 0 {
			continue
		}

		zone := cmp.Or(t.TimeZone, serverZone)
		note := "The times in " + strings.Join(columns, " and ") + " of " + t.Name + " have no time zone, and were read in " + zone + "."
		if t.TimeZone == "" {
			note += " If the application writes another, set outboxes[].time_zone."
		}
		notes = append(notes, note)
		src.Log.Info("times without a time zone select rows", "table", t.Name, "zone", zone)
		warnOfZone(ctx, conn, src, t)
	}
	return notes
}

// ColumnsWithoutZone returns the columns that give a row its age, and whose zone has to be assumed.
func ColumnsWithoutZone(t *outboxsql.Table) (names []string) {
	if t.Times().CreatedWithoutZone() {
		names = append(names, t.CreatedName())
	}
	if t.Due != "" && t.TypeOf(t.Due) != pgtype.TimestamptzOID {
		names = append(names, t.Due)
	}
	return slices.Compact(names)
}

// warnOfZone logs what a table shows against the zone that its times are read in.
func warnOfZone(ctx context.Context, conn *pgx.Conn, src *source.Source, t *outboxsql.Table) {
	d, err := Times{Table: t.Name, Due: t.Due, Created: t.CreatedName(), Zone: t.TimeZone}.Doubt(ctx, conn)
	if err != nil || d == nil || d.Unclear {
		return
	}
	src.Log.Warn("the wrong rows may be selected", "table", t.Name, "reason", d.Seen, "hint", "set outboxes[].time_zone to "+d.Value())
}
