package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/slot"
)

// UnpublishableError is the reason why a row cannot be read from the bucket or from its table.
type UnpublishableError struct {
	why string
	// cause is the error of reading the table, or nil.
	cause error
}

func (e *UnpublishableError) Error() string { return e.why }
func (e *UnpublishableError) Unwrap() error { return e.cause }

// ErrExcluded means that the values with which a row was parked show that it is no event.
var ErrExcluded = &UnpublishableError{why: "outboxes[].only excludes it, so it was discarded"}

// IsUnpublishable reports whether err is an *UnpublishableError.
func IsUnpublishable(err error) bool {
	var own *UnpublishableError
	return errors.As(err, &own)
}

// Reader turns parked and requested rows into rows that can be published. It connects to PostgreSQL only when a row has to be read from
// its table, which is rare. One goroutine may use it at a time.
type Reader struct {
	res *instance.Resources
	SQL source.LazySQL
	// tables holds the bindings to the columns that the catalog has now.
	tables map[*event.Table]*event.Binding
}

// NewReader returns a Reader. The caller closes its SQL.
func NewReader(r *instance.Resources) *Reader {
	sql := r.Source.UnwatchedSQL("parked")
	if r.Source.Polls() { // all connections of a poller are watched
		sql = r.Source.LazySQL("parked")
	}
	return &Reader{res: r, SQL: sql, tables: map[*event.Table]*event.Binding{}}
}

// missingDefault returns a column of the table that is mapped by its default name and was not parked, or "". Without it, the row would
// get a constant in its place.
func (r *Reader) missingDefault(ctx context.Context, parked *event.Binding) (string, error) {
	t := parked.Table()
	for _, key := range t.Optional {
		if parked.Field(key).Column != "" {
			continue
		}
		whole, err := r.bind(ctx, t)
		if err != nil {
			return "", err
		}
		if column := whole.Field(key).Column; column != "" {
			return column, nil
		}
	}
	return "", nil
}

func (r *Reader) bind(ctx context.Context, t *event.Table) (*event.Binding, error) {
	if bound := r.tables[t]; bound != nil {
		return bound, nil
	}
	conn, err := r.SQL.Conn(ctx)
	if err != nil {
		return nil, err
	}
	columns, err := outboxsql.Columns(ctx, conn, t.Name)
	if err != nil {
		return nil, err
	}
	r.tables[t], _ = t.BindColumns(columns) // it has the columns that exist
	return r.tables[t], nil
}

// Parked turns a parked row into one that can be published, with the current configuration. p.Content must be loaded. An
// *UnpublishableError concerns only this row; any other error is one of PostgreSQL. A row that is returned may still be Unpublishable.
func (r *Reader) Parked(ctx context.Context, p *parking.Row) (*inflight.Row, error) {
	o := r.res.Source.Outbox(p.Table)
	if o == nil {
		return nil, &UnpublishableError{why: fmt.Sprintf("table %s is not configured as an outbox", p.Table)}
	}
	binding, values, err := r.contentOf(ctx, o, p)
	if err != nil {
		return nil, err
	}
	return r.rowOf(p, o, binding, values), nil
}

// rowOf returns a row with these values, and with the origin of p.
func (r *Reader) rowOf(p *parking.Row, o *source.Outbox, binding *event.Binding, values decoder.Tuple) *inflight.Row {
	in := r.res.Pool.Row(inflight.Record{
		Outbox: o, Binding: binding, Values: values,
		Origin: inflight.Origin{Position: p.Position, CommittedAt: p.Content.CommittedAt, Late: p.Late, Run: p.Run},
	})
	in.Pub.OutOfOrder = true
	in.Pub.Missing = p.Late != event.LateParked && p.Run == "" && p.Position.IsZero()
	if p.Late != event.LateReplay && MayBeOvertaken(in, p) {
		in.Event.Late = event.LateRepair
	}
	return in
}

// MayBeOvertaken reports whether later rows of r's aggregate did not wait for it: it was parked without an aggregate, or under
// another one.
func MayBeOvertaken(r *inflight.Row, p *parking.Row) bool {
	own := event.AggregateKey(nil, p.Table, r.Event.AggregateType, r.Event.AggregateID)
	return p.Aggregate != r.Outbox.TableQueueKey && p.Aggregate != parking.AggregateOf(own)
}

// contentOf returns the values of a parked row. They are read from the table if the row was larger than publish.max_row, or if a
// column is mapped now that was not parked. So they are if outboxes[].only cannot be judged
// without the table's types. If the filter certainly excludes the row, the error is ErrExcluded.
func (r *Reader) contentOf(ctx context.Context, o *source.Outbox, p *parking.Row) (*event.Binding, decoder.Tuple, error) {
	why := "was larger than publish.max_row when it was parked"
	if p.Content.Columns != nil {
		binding, err := o.Table.BindColumns(p.Content.Columns)
		lacked := outboxsql.LackedColumn(err, p.Content.Columns)
		switch selected := binding.Selects(p.Content.Values); {
		case !selected && !mayHaveLostType(o.Table, &p.Content):
			return nil, nil, ErrExcluded
		case !selected:
			why = "was parked with a value that outboxes[].only may exclude"
		case lacked != "":
			why = "was parked without column " + lacked + ", which is mapped now"
		case err != nil:
			why = "was parked without a column that is mapped now (" + err.Error() + ")"
		default:
			missing, err := r.missingDefault(ctx, binding)
			if err != nil || missing == "" {
				return binding, p.Content.Values, err
			}
			why = "was parked without column " + missing
		}
	}
	conn, err := r.SQL.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	return r.fromTable(ctx, conn, o, p, why)
}

// looksTyped matches the values that compare differently as text than in their own types: boolean, char(n), numeric and uuid.
var looksTyped = regexp.MustCompile(`^[tf]$| $|^-?\d+\.\d+$|^[\da-f-]{36}$`)

// mayHaveLostType reports whether outboxes[].only needs the types of the table to judge a row. Without a filter, most columns are parked
// as text. true is the safe answer: it costs a read of the table, whereas false lets the row be discarded.
func mayHaveLostType(t *event.Table, parked *parking.Content) bool {
	for i, c := range parked.Columns {
		if t.Only[c.Name] != nil && c.TypeOID == pgtype.TextOID && looksTyped.Match(parked.Values[i].Data) {
			return true
		}
	}
	return false
}

// fromTable reads the row of p from its table, by its id. Values that were parked replace those of the table, which may have been
// updated. why is the reason for reading it, for error messages. If the table lacks the row, or has another one under its id, withoutTable
// decides. A requested row is passed as a p with only a Key.
func (r *Reader) fromTable(ctx context.Context, conn *pgx.Conn, o *source.Outbox, p *parking.Row, why string) (*event.Binding, decoder.Tuple, error) {
	var parked event.Event
	partial, _ := o.Table.BindColumns(p.Content.Columns) // it reads the columns that were parked
	_ = partial.Fill(&parked, p.Content.Values)
	id := parked.ID
	if id == nil && p.Key != "" {
		id = []byte(event.KeyID(p.Key))
	}
	if id == nil {
		return nil, nil, &UnpublishableError{why: fmt.Sprintf("the row %s, and without its id it cannot be read from table %s%s", why, o.Table.Name, mappingAdvice(o, p))}
	}

	row, err := outboxsql.One(ctx, conn, o.Spec().Within(r.res.Conn.MaxPayload()), id, p.Key)
	if err != nil && slot.Transient(err) {
		return nil, nil, err
	}
	if err != nil {
		return nil, nil, &UnpublishableError{why: err.Error(), cause: err}
	}

	binding, values := row.Binding, row.Values
	var found event.Event
	if values != nil {
		_ = binding.Fill(&found, values) // errors are found again when it is published
	}
	// The key identifies the row unless the mapping of id or created_at has changed. Then the values have to.
	idMappedAnew := p.Content.Columns != nil && parked.ID == nil
	sameKey := values != nil && isOf(&found, p) && !idMappedAnew
	unchanged := restore(binding.Columns(), values, &p.Content)
	if !sameKey && !unchanged {
		return r.withoutTable(ctx, conn, o, p, why)
	}
	if err := r.checkRow(o, row); err != nil {
		return nil, nil, err
	}
	switch isParked := p.Name != ""; {
	case isParked && row.HasTwin && p.Content.Columns == nil:
		return nil, nil, ErrReused
	case isParked && isScrubbed(binding, values, &p.Content):
		return nil, nil, ErrScrubbed
	}
	return binding, values, nil
}

// withoutTable returns the values of a parked row that is no longer in its table, if it only lacks columns that were added after it. That
// is known only of a row that was parked with all its columns, in the queue of its whole table. Any other gets an *UnpublishableError.
func (r *Reader) withoutTable(ctx context.Context, conn *pgx.Conn, o *source.Outbox, p *parking.Row, why string) (*event.Binding, decoder.Tuple, error) {
	// Other rows are parked with only their mapped columns, so they may have had a value.
	if p.Aggregate == o.TableQueueKey {
		columns, err := r.res.Source.FittingColumns(ctx, conn, o)
		if err != nil {
			return nil, nil, err
		}
		binding := outboxsql.BindOlder(o.Table, p.Content.Columns, columns)
		if binding != nil {
			r.res.Log.Warn("a deleted row was parked without a mapped column, which counts as NULL in it", "table", o.Table.Name, "reason", why)
			values := outboxsql.WithNulls(binding, p.Content.Values)
			return binding, values, r.checkRow(o, outboxsql.Row{Binding: binding, Values: values})
		}
	}
	return nil, nil, &UnpublishableError{why: fmt.Sprintf("the row %s, and is no longer in table %s%s", why, o.Table.Name, mappingAdvice(o, p))}
}

// mappingAdvice returns the end of the error for a row that lacks a mapped column, and "" for any other.
func mappingAdvice(o *source.Outbox, p *parking.Row) string {
	_, err := o.Table.BindColumns(p.Content.Columns)
	if p.Content.Columns == nil || outboxsql.LackedColumn(err, p.Content.Columns) == "" {
		return ""
	}
	return ": restart the bridge with the mapping for which the row was written, and retry it"
}

// checkRow returns an *UnpublishableError if a row that was read from its table cannot be published now.
func (r *Reader) checkRow(o *source.Outbox, row outboxsql.Row) error {
	switch {
	case !row.Binding.Selects(row.Values): // it may have been updated, so an operator decides
		return &UnpublishableError{why: fmt.Sprintf("outboxes[].only excludes the row as it is in table %s now", o.Table.Name)}
	case row.NotBefore != "":
		return &UnpublishableError{why: "the row is not due until " + row.NotBefore}
	}
	return checkSize(o, row)
}

// checkSize returns an *UnpublishableError if a row that was read from its table is too large to be published.
func checkSize(o *source.Outbox, row outboxsql.Row) error {
	size := 0
	for _, v := range row.Values {
		size += len(v.Data)
	}
	size = max(size, row.Omitted.Size)
	switch most := o.Spec().MaxRow; {
	case most > 0 && size > most:
		return &UnpublishableError{why: fmt.Sprintf("the row has %d bytes, more than publish.max_row, %d", size, most)}
	case row.Omitted.Err != nil:
		return &UnpublishableError{why: row.Omitted.Err.Error()}
	}
	return nil
}

// restore overwrites values in place with the parked ones of the same column name and type, except those with a byte that cannot be
// converted to UTF-8. It returns true if it has replaced at least one, and each was equal before. fromTable then takes both for the same
// row.
func restore(columns []event.Column, values decoder.Tuple, parked *parking.Content) (unchanged bool) {
	common, equal := 0, 0
	for i, v := range values {
		at := slices.Index(parked.Columns, columns[i])
		if at < 0 || stray.In(parked.Values[at].Data) {
			continue
		}
		values[i] = parked.Values[at]
		common++
		if v.Kind == values[i].Kind && bytes.Equal(v.Data, values[i].Data) {
			equal++
		}
	}
	return common > 0 && equal == common
}

// isOf reports whether an event that was read from its table is that of a parked row. If the row was larger than publish.max_row,
// its created_at may be unknown. Another row that uses the id again is then recognized by a created_at after the commit.
func isOf(found *event.Event, p *parking.Row) bool {
	if string(found.Key) == p.Key {
		return true
	}
	undated := string(event.AppendKey(nil, found.ID, event.Undated))
	return undated == p.Key && !found.CreatedAt.After(p.Content.CommittedAt)
}
