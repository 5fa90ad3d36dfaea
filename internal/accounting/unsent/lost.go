package unsent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Losses finds the rows of an outbox that were deleted before they were published. The source must have a slot.
// That includes rows that were truncated, or dropped with their partition.
type Losses struct {
	Source *source.Source
	SQL    *pgx.Conn
	NATS   *publish.Conn
	Outbox *source.Outbox

	// limits holds settings for the statements that read the table, such as a timeout. It may be nil.
	limits []string
}

// ReadLosses returns, by table, the rows that were deleted before they were published. It starts from the recorded losses, and adds each
// row that is listed as missing or watched but has been deleted since. With save, it records these too.
func ReadLosses(ctx context.Context, src *source.Source, sql *pgx.Conn, conn *publish.Conn, outboxes []*source.Outbox, save bool) (map[string]records.Lost, error) {
	recorded := map[*source.Outbox]records.Verified{}
	gone := deletedRows{}
	for _, o := range outboxes {
		v, err := records.Of(src, conn).ReadVerified(ctx, o.Table.Name)
		if err == nil {
			recorded[o] = v
			gone[o], err = Losses{Source: src, SQL: sql, NATS: conn, Outbox: o}.findDeleted(ctx, reportedIDs(v), v.Scope.Keys)
		}
		if kvrecord.UnlessDamaged(err) != nil { // the bridge reports the damage
			return nil, err
		}
	}
	if err := dropPublished(ctx, src, conn, gone); err != nil {
		return nil, err
	}

	all := map[string]records.Lost{}
	for o, v := range recorded {
		lost, err := Losses{Source: src, SQL: sql, NATS: conn, Outbox: o}.withGone(ctx, v, slices.Sorted(maps.Keys(gone[o])), save)
		if err != nil {
			return nil, err
		}
		all[o.Table.Name] = lost
	}
	return all, nil
}

// update returns the losses in v, plus the rows that v lists as missing or watched and that have been deleted since. With save, it records
// them. present holds ids of rows that are known to exist, which need no check.
func (l Losses) update(ctx context.Context, v records.Verified, present map[string]bool, save bool) (records.Lost, error) {
	ids := slices.DeleteFunc(reportedIDs(v), func(id string) bool { return present[id] })
	gone, err := l.findGone(ctx, ids, v.Scope.Keys)
	if err != nil {
		return v.Lost, err
	}
	return l.withGone(ctx, v, gone, save)
}

// reportedIDs returns the ids of the rows that a record of verification lists as missing or watched. Both kinds had no message when they
// were listed, so deleting one may lose its event.
func reportedIDs(v records.Verified) []string { return slices.Concat(v.Missing.IDs, v.Watched.IDs) }

// withGone returns the lost rows of v, after adding gone: the ids of rows that were deleted without a message. With save, it also stores
// them in the record, and logs them.
func (l Losses) withGone(ctx context.Context, v records.Verified, gone []string, save bool) (records.Lost, error) {
	if len(gone) == 0 || !save {
		return v.WithDeleted(gone).Lost, nil
	}
	return l.record(ctx, gone, func(stored records.Verified) records.Verified { return stored.WithDeleted(gone) })
}

// Add takes the ids of unpublished rows, and records as lost those that are deleted and have no message. more means that ids is only a part
// of the unpublished rows.
func (l Losses) Add(ctx context.Context, ids []string, more bool) error {
	gone, err := l.findGone(ctx, ids, outboxsql.KeyForm{})
	if err != nil || len(gone) == 0 {
		return err
	}
	_, err = l.record(ctx, gone, func(stored records.Verified) records.Verified {
		stored.Lost = stored.Lost.With(gone, more)
		return stored
	})
	return kvrecord.UnlessDamaged(err)
}

// record applies change to the stored record of verification, and returns the lost rows that it has afterwards. It also logs all ids
// in gone, because the record keeps only the first few.
func (l Losses) record(ctx context.Context, gone []string, change func(records.Verified) records.Verified) (all records.Lost, err error) {
	table := l.Outbox.Table.Name
	l.Source.Log.Warn("rows were deleted before they were published", "table", table, "rows", len(gone), "ids", gone, "hint", "tidegate status shows what to do")
	err = records.Of(l.Source, l.NATS).Under(slotlock.None).ChangeVerified(ctx, table, func(stored records.Verified) records.Verified {
		stored = change(stored)
		all = stored.Lost
		return stored
	})
	return all, err
}

// findGone returns the ids that have no row in the table, no message in the stream, and no entry among the parked rows. These events are
// reported as lost, so the result is empty in doubt: if the table does not fit the configuration, or if the role may not read it.
//
// listedAs says which column the ids came from, and may be zero. If the table's id is another column or type now, every listed id would
// seem deleted, so the result is empty too. A deleted row is not noticed if a new row has taken its id.
func (l Losses) findGone(ctx context.Context, ids []string, listedAs outboxsql.KeyForm) ([]string, error) {
	gone, err := l.findDeleted(ctx, ids, listedAs)
	if err == nil {
		err = dropPublished(ctx, l.Source, l.NATS, deletedRows{l.Outbox: gone})
	}
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(gone)), nil
}

// findDeleted returns those of the ids that have no row in the table. It is the first step of findGone, and is empty in the same cases
// of doubt. It does not look in NATS, so these rows may have been published.
func (l Losses) findDeleted(ctx context.Context, ids []string, listedAs outboxsql.KeyForm) (map[string]bool, error) {
	if len(ids) == 0 {
		return nil, nil
	}

	t, err := l.Outbox.Fitting(ctx, l.SQL)
	if t == nil {
		return nil, err
	}
	if may, err := outboxsql.MayRead(ctx, l.SQL, t.Name); err != nil || !may {
		return nil, err
	}
	form, err := t.KeyForm()
	if err != nil || form.MovesID(listedAs) || form.RetypesID(listedAs) {
		// The listed ids are from another column than the table's present id, or of another type. None would match a row, and all would
		// wrongly seem deleted. So none is returned.
		return nil, err
	}

	return outboxsql.AbsentIDs(ctx, l.SQL, t, ids, l.limits...)
}

// noteLost checks whether any row that was reported as unpublished has been deleted, and sets last.lost. It then stores lacking, the rows
// that are unpublished now, as the watched rows for the next count. It writes to NATS only with MayRecord.
//
// Call it before any change that removes rows from the record. Otherwise a deleted row would leave the record unnoticed.
func (c *Counter) noteLost(ctx context.Context, l Losses, v records.Verified, lacking *missing.Keys, last *counted) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	present := map[string]bool{}
	var watched records.Watched
	for key, reason := range lacking.Labels {
		id := event.KeyID(key)
		present[id] = true
		switch {
		case reason == rowstate.Attached: // not watched: detaching such a partition again removes its rows, but loses no event
		case outboxsql.IsListable(id):
			watched.IDs = append(watched.IDs, id)
		default:
			watched.More = true
		}
	}
	l.limits = c.limits(c.Timeout * 2 / 3) // let the server end a slow statement first: ctx would close the shared connection
	lost, err := l.update(ctx, v, present, c.MayRecord)
	c.patience.Note(err)
	if err != nil {
		return err
	}
	last.lost = lost
	if !c.MayRecord || len(watched.IDs)+len(v.Watched.IDs) == 0 {
		return nil
	}
	slices.Sort(watched.IDs)
	if most := records.MostIDs(l.NATS); len(watched.IDs) > most {
		watched = records.Watched{IDs: watched.IDs[:most], More: true}
	}
	return records.Of(c.Source, l.NATS).Under(slotlock.None).Watch(ctx, l.Outbox.Table.Name, watched)
}

// DescribeLost says how many rows of a table are lost, and names some.
func DescribeLost(table string, lost records.Lost) string {
	text := fmt.Sprintf("%d rows of %s were deleted before they were published (ids ", lost.Rows, table)
	if lost.Rows == 1 {
		text = "1 row of " + table + " was deleted before it was published (id "
	}
	if lost.More {
		text = "at least " + text
	}
	ids := slices.Clone(lost.IDs)
	if len(ids) < lost.Rows {
		ids = append(ids, "…")
	}
	return text + strings.Join(ids, ", ") + ")"
}

// deleted returns the report of a table's rows that were deleted before they were published, with advice. It is empty if there are
// none.
func deleted(table string, lost records.Lost) []slotmonitor.Unsent {
	if lost.IsZero() {
		return nil
	}
	return []slotmonitor.Unsent{{
		Table: table, Reason: rowstate.Deleted, Rows: lost.Rows, More: lost.More, What: DescribeLost(table, lost),
		Why: "no recovery can publish a deleted row. Write the events again if consumers need them. Then end this report with " + rowstate.Dismiss,
	}}
}
