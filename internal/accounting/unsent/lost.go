package unsent

import (
	"context"
	"errors"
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
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Losses finds the rows of an outbox that were deleted before they were published. The source must have a slot.
// That includes rows that were truncated, or dropped with their partition.
type Losses struct {
	Source *source.Source
	SQL    *pgx.Conn
	NATS   *publish.Conn
	Outbox *source.Outbox
}

// Read returns the recorded losses, with those of the missing and watched rows that are deleted by now. With save, it records them.
func (l Losses) Read(ctx context.Context, save bool) (records.Lost, error) {
	v, err := records.Of(l.Source, l.NATS).ReadVerified(ctx, l.Outbox.Table.Name)
	if err != nil {
		return records.Lost{}, kvrecord.UnlessDamaged(err) // the bridge reports the damage
	}
	return l.update(ctx, v, nil, save)
}

// update returns the losses in v, with its missing and watched rows that are deleted by now. With save, it records them.
// present holds ids of rows that are known to exist.
func (l Losses) update(ctx context.Context, v records.Verified, present map[string]bool, save bool) (records.Lost, error) {
	ids := slices.DeleteFunc(slices.Concat(v.Missing.IDs, v.Watched.IDs), func(id string) bool { return present[id] })
	gone, err := l.findGone(ctx, ids, v.Scope.Keys)
	if err != nil || len(gone) == 0 || !save {
		return v.WithDeleted(gone).Lost, err
	}
	return l.record(ctx, gone, func(stored records.Verified) records.Verified { return stored.WithDeleted(gone) })
}

// Add records those of some unpublished rows that are deleted by now. more means that they stand for others too.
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

// record stores a change of the record, and logs the ids, of which the record keeps only a few.
func (l Losses) record(ctx context.Context, gone []string, change func(records.Verified) records.Verified) (all records.Lost, err error) {
	table := l.Outbox.Table.Name
	l.Source.Log.Warn("rows were deleted before they were published", "table", table, "rows", len(gone), "ids", gone, "hint", "tidegate status shows what to do")
	err = records.Of(l.Source, l.NATS).ChangeVerified(ctx, table, func(stored records.Verified) records.Verified {
		stored = change(stored)
		all = stored.Lost
		return stored
	})
	return all, err
}

// findGone returns those of some ids that have no row, no message and no parked row. listedAs is the form in which they were listed, or zero.
// A deleted row is not noticed if a new row has taken its id. The result is reported as lost, so it is empty in doubt: if the table does not fit,
// if the role may not read it, or if its ids have changed.
func (l Losses) findGone(ctx context.Context, ids []string, listedAs outboxsql.KeyForm) ([]string, error) {
	if len(ids) == 0 {
		return nil, nil
	}

	t, err := l.Outbox.Fitting(ctx, l.SQL)
	if t == nil {
		return nil, err
	}
	if may, err := t.MayRead(ctx, l.SQL); err != nil || !may {
		return nil, err
	}
	form, err := t.KeyForm()
	if err != nil || form.MovesID(listedAs) || form.RetypesID(listedAs) { // the rows have other ids now
		return nil, err
	}

	gone, err := t.AbsentIDs(ctx, l.SQL, ids)
	if err != nil || len(gone) == 0 {
		return nil, err
	}

	// A parked row is stored before it is released, so this order finds it in one of the two places.
	parked, err := parking.List(ctx, l.NATS, l.Source.Config.Source.Name)
	if err != nil {
		return nil, err
	}
	for _, row := range parked {
		if row.Table == t.Name {
			delete(gone, event.KeyID(row.Key))
		}
	}
	if err := l.dropStored(ctx, gone); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(gone)), nil
}

// dropStored removes the ids that have a message. The rows are deleted, so only their ids are known, and not their keys.
// It may read the whole stream. A stream that is gone has no message, and is no error.
func (l Losses) dropStored(ctx context.Context, ids map[string]bool) error {
	name := l.Outbox.StreamName
	stream, err := l.NATS.OpenStream(ctx, name, l.Source.Subjects(name))
	if errors.As(err, new(*publish.LostError)) {
		return nil
	}
	if err != nil {
		return err
	}
	state, err := stream.Info(ctx)
	if err != nil {
		return err
	}
	for m, err := range stream.ReadWithRetry(ctx, max(state.First, 1)-1, state.Last) {
		if err != nil || len(ids) == 0 {
			return err
		}
		if id, ok := missing.RowMessageID(m, l.Source.Config.Source.Name, l.Outbox.Table.Name); ok {
			delete(ids, event.KeyID(id.Key))
		}
	}
	return nil
}

// noteLost finds out which of the rows that were reported before are deleted, and then watches the lacking ones. It must precede
// each change that removes rows from the record. It sets last.lost, and writes to NATS only with MayRecord.
func (c *Counter) noteLost(ctx context.Context, l Losses, v records.Verified, lacking *missing.Keys, last *counted) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	present := map[string]bool{}
	var watched records.Watched
	for key, reason := range lacking.Labels {
		id := event.KeyID(key)
		present[id] = true
		switch {
		case reason == rowstate.Attached: // to detach an archive again loses no event
		case outboxsql.IsListable(id):
			watched.IDs = append(watched.IDs, id)
		default:
			watched.More = true
		}
	}
	lost, err := l.update(ctx, v, present, c.MayRecord)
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
	return records.Of(c.Source, l.NATS).Watch(ctx, l.Outbox.Table.Name, watched)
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

// deleted describes the lost rows of a table.
func deleted(table string, lost records.Lost) []slotmonitor.Unsent {
	if lost.IsZero() {
		return nil
	}
	return []slotmonitor.Unsent{{
		Table: table, Reason: rowstate.Deleted, Rows: lost.Rows, More: lost.More, What: DescribeLost(table, lost),
		Why: "no recovery can publish a deleted row. Write the events again if consumers need them. Then end this report with " + rowstate.Dismiss,
	}}
}
