package explain

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/pgarray"
)

// readRows returns the aggregate's rows in an outbox, or nil if all its aggregates are of another type.
// If the table cannot be read, or is a published table, it notes that and still returns a result, to which messages and parked rows can be added.
func (t *tracing) readRows(ctx context.Context, o *source.Outbox) *outboxEvents {
	found := &outboxEvents{outbox: o, byID: map[string][]*Event{}}
	if o.Changes != nil {
		if !slices.ContainsFunc(o.Changes.Outboxes(), func(c config.Outbox) bool { return c.EventTable().Collection == t.typ }) {
			return nil
		}
		t.notSearched("table %s, which holds rows and no events, and the markers of its snapshots and truncations", o.Table.Name)
		return found
	}
	otherType := false
	err := outboxsql.Reading(ctx, t.sql, func(tx pgx.Tx) error {
		table, err := outboxsql.OpenToRead(ctx, tx, o.Spec().Within(t.conn.MaxPayload()))
		if err != nil {
			return err
		}
		condition, exact := table.Aggregate().Is(t.typ, t.id)
		otherType = condition == "false"
		if otherType {
			return nil
		}
		return t.readTable(ctx, tx, table, found, condition, exact)
	})
	switch {
	case otherType:
		return nil
	case outboxsql.NotOfType(err) && len(found.events) == 0:
		found.allRows = true
		t.searched("table %s, whose columns cannot hold this aggregate: %v", o.Table.Name, errors.Unwrap(err))
	case err != nil:
		t.notSearched("table %s: %v", o.Table.Name, err)
	case len(found.events) > 0:
		found.as, _ = records.Of(t.src, t.conn).CurrentIDs(ctx, t.sql, o) // without the record, only equal keys match
	}
	return found
}

// readTable adds those of the last rows that meet a condition and belong to the aggregate. exact means that the condition selects no other
// aggregate, except one that SQL takes for equal and that is spelled differently. It then reads one row more than is listed, so that list sees
// whether there are more.
func (t *tracing) readTable(ctx context.Context, tx pgx.Tx, table *outboxsql.Table, found *outboxEvents, condition string, exact bool) error {
	limit := t.bounds.Rows
	if exact && t.bounds.Events > 0 {
		limit = t.bounds.Events + 1
	}
	read, spelling := 0, ""
	err := outboxsql.LastRows(ctx, tx, table, condition, limit, func(row outboxsql.Row) {
		read++
		var ev event.Event
		_ = row.Binding.Fill(&ev, row.Values) // the other columns are NULL
		if string(ev.AggregateType) == t.typ && string(ev.AggregateID) == t.id {
			found.add(t.eventOf(found.outbox, row, ev))
		} else if exact {
			spelling = string(ev.AggregateType) + "/" + string(ev.AggregateID)
		}
	})
	if err != nil {
		return err
	}
	found.allRows = limit == 0 || read < limit
	if found.allRows {
		t.searched("table %s", table.Name)
	} else {
		t.out.Bounded = true
		t.searched("table %s, the last %d rows that may belong to the aggregate", table.Name, limit)
		t.notSearched("earlier rows of table %s", table.Name)
	}
	if spelling != "" {
		t.out.Notes = append(t.out.Notes, fmt.Sprintf("table %s has rows that spell the aggregate as %s; they are listed under that name", table.Name, spelling))
	}
	if _, err := table.Order(); err != nil && len(found.events) > 1 {
		t.out.Notes = append(t.out.Notes, "no column defines the order of "+table.Name+", so the place of a row without a message is a guess")
	}
	return nil
}

func (t *tracing) eventOf(o *source.Outbox, row outboxsql.Row, ev event.Event) *Event {
	x := newExplaining(t.src, t.sql, o)
	x.conn = t.conn
	x.take(row, ev)
	return &Event{Explanation: x.out, Type: string(ev.EventType), CreatedAt: ev.CreatedAt, row: x}
}

// findSimilar looks among the last rows of each outbox for aggregates that have the id. An outbox that cannot hold it has none.
func (t *tracing) findSimilar(ctx context.Context) {
	for _, o := range t.outboxes {
		if o.Changes != nil {
			continue
		}
		_ = outboxsql.Reading(ctx, t.sql, func(tx pgx.Tx) error {
			table, err := outboxsql.OpenToRead(ctx, tx, o.Spec().Within(t.conn.MaxPayload()))
			if err != nil {
				return err
			}
			return outboxsql.LastRows(ctx, tx, table, table.Aggregate().HasID(t.id), t.bounds.Events, func(row outboxsql.Row) {
				var ev event.Event
				_ = row.Binding.Fill(&ev, row.Values) // the other columns are NULL
				t.noteSimilar(string(ev.AggregateType), string(ev.AggregateID))
			})
		})
	}
}

// noteSimilar remembers an aggregate if only its type differs from the one that is searched, or if that lacks the tenant.
func (t *tracing) noteSimilar(typ, id string) {
	const most = 5
	parts := pgarray.Elements(id)
	similar := id == t.id && typ != t.typ || typ == t.typ && len(parts) > 1 && parts[len(parts)-1] == t.id
	if !similar || len(t.out.Similar) == most {
		return
	}
	if name := typ + "/" + id; !slices.Contains(t.out.Similar, name) {
		t.out.Similar = append(t.out.Similar, name)
	}
}
