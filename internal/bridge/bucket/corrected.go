package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// ErrScrubbed means that the payload of a parked row was removed from its table. Applications do that to rows that they take for
// published, so it is no correction.
var ErrScrubbed = &UnpublishableError{why: "its payload has become NULL or empty in the table: set a payload and retry the row, or discard it"}

// ErrReused means that the row which the table has under the id of a parked row may be another event.
var ErrReused = &UnpublishableError{why: "another row was inserted with its id, or it was moved to another partition: discard the parked row"}

var errRedated = errors.New("the table has its id with another created_at: set that back and retry the row, or discard it if another row has taken its id")

// LacksPayload reports whether c has every column from which b reads the payload, and each is empty.
func LacksPayload(b *event.Binding, c *parking.Content) bool {
	reads := b.Field("payload").Reads()
	empty, _ := countValues(reads, c)
	return empty > 0 && empty == len(reads)
}

// HadPayload reports whether a row was parked with a value in a column from which b reads the payload. A row that was too large to be
// parked with its values counts too.
func HadPayload(b *event.Binding, parked *parking.Content) bool {
	_, others := countValues(b.Field("payload").Reads(), parked)
	return others > 0 || parked.Columns == nil
}

// countValues returns how many of the named columns are empty in c, and how many have a value.
func countValues(names []string, c *parking.Content) (empty, others int) {
	for i, column := range c.Columns {
		switch {
		case !slices.Contains(names, column.Name):
		case event.IsEmptyPayload(c.Values[i]):
			empty++
		default:
			others++
		}
	}
	return empty, others
}

// isScrubbed reports whether a row has lost its payload since it was parked. values are those that its table has now.
func isScrubbed(b *event.Binding, values decoder.Tuple, parked *parking.Content) bool {
	return HadPayload(b, parked) && LacksPayload(b, &parking.Content{Columns: b.Columns(), Values: values})
}

// Corrected returns a parked row of an outbox with the values that its table has now. parked is what Parked has returned for p, and
// p.Content must still be loaded. The result has the key and the position of parked. It is not judged by outboxes[].only again, because
// the application may have updated those columns. It may still be Unpublishable.
//
// An error says why there is no such row. It concerns only this one.
func (r *Reader) Corrected(ctx context.Context, p *parking.Row, parked *inflight.Row) (*inflight.Row, error) {
	o, was := parked.Outbox, &parked.Event
	if was.Key == nil {
		return nil, errors.New("without its id it cannot be found in the table: discard it, and insert a corrected event")
	}
	row, err := r.readByKey(ctx, parked)
	if err != nil {
		return nil, err
	}
	if row.Values == nil {
		return nil, fmt.Errorf("it is no longer in table %s: discard it, and insert a corrected event", o.Table.Name)
	}

	in := r.rowOf(p, o, row.Binding, row.Values)
	switch {
	case row.HasTwin || isOtherExcluded(row, &in.Event, was):
		err = ErrReused
	case !isOf(&in.Event, &parking.Row{Key: string(was.Key), Content: p.Content}):
		err = errRedated
	case isScrubbed(row.Binding, row.Values, &p.Content):
		err = ErrScrubbed
	default:
		err = checkSize(o, row)
	}
	if err != nil {
		r.res.Pool.Put(in)
		return nil, err
	}

	in.Event.Key = bytes.Clone(was.Key)
	if in.Event.PreviousKey == nil && isSameAggregate(&in.Event, was) { // only the WAL has shown where the feature was before
		in.Event.PreviousKey = bytes.Clone(was.PreviousKey)
	}
	return in, nil
}

// readByKey returns the row of the table that has the id of parked, and if possible its key.
func (r *Reader) readByKey(ctx context.Context, parked *inflight.Row) (row outboxsql.Row, err error) {
	o := parked.Outbox
	conn, err := r.SQL.Conn(ctx)
	if err == nil {
		row, err = outboxsql.One(ctx, conn, o.Spec().Within(r.res.Conn.MaxPayload()), parked.Event.ID, string(parked.Event.Key))
	}
	if pgerr.Is(err, pgerr.InsufficientPrivilege) {
		err = fmt.Errorf("%w: grant SELECT on that table to the bridge's role, and retry the row", err)
	}
	return row, err
}

// isOtherExcluded reports whether a row that outboxes[].only excludes has taken the id of a parked one, as far as its event shows. The parker
// is not shown the inserts of such rows.
func isOtherExcluded(row outboxsql.Row, now, was *event.Event) bool {
	isAlike := isSameAggregate(now, was) && bytes.Equal(now.EventType, was.EventType)
	return !isAlike && !row.Binding.IdentifiesRows() && !row.Binding.Selects(row.Values)
}

func isSameAggregate(a, b *event.Event) bool {
	return bytes.Equal(a.AggregateType, b.AggregateType) && bytes.Equal(a.AggregateID, b.AggregateID)
}
