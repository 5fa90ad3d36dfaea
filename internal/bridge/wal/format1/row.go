package format1

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/slot"
)

// row is a row of tidegate.parked.
type row struct {
	parking.Row
	// number is the row's id in tidegate.parked.
	number int64
	// aggregate is the event.AggregateKey. It is empty if that is unknown.
	aggregate []byte
	// releasing means that the row was being published. It may then be stored after the stream sequence from.
	releasing bool
	from      uint64
}

// readRows returns the source's rows without their content, in the order in which they are to be published. Rows that a command
// has handed over are first: they are older events, and did not wait behind parked rows.
func (s *State) readRows(ctx context.Context) ([]*row, error) {
	const query = `SELECT id, position, table_name, row_id, aggregate, aggregate_type, aggregate_id, event_type, committed_at,
		state, last_error, coalesce(from_seq, 0), parked_at, late, run FROM tidegate.parked WHERE source = $1 ORDER BY late = 'parked', id`
	result, _ := s.SQL.Query(ctx, query, s.Source.Config.Source.Name) // CollectRows returns the error
	rows, err := pgx.CollectRows(result, s.scan)
	if err != nil {
		return nil, fmt.Errorf("read table tidegate.parked: %w", err)
	}
	return rows, nil
}

func (s *State) scan(from pgx.CollectableRow) (*row, error) {
	var (
		r                                         row
		position, state                           string
		id, aggregateType, aggregateID, eventType []byte
		committed                                 *time.Time
	)
	err := from.Scan(&r.number, &position, &r.Table, &id, &r.aggregate, &aggregateType, &aggregateID, &eventType, &committed,
		&state, &r.Reason, &r.from, &r.ParkedAt, &r.Late, &r.Run)

	r.Source = s.Source.Config.Source.Name
	r.ID = string(id)
	r.EventType = string(eventType)
	r.AggregateType, r.AggregateID = string(aggregateType), string(aggregateID)
	// identify completes the key once the row's created_at is known.
	r.Key = string(event.AppendKey(nil, id, event.Undated))
	// A row that was read from its table has no position.
	r.Position, _ = event.ParsePosition(position)
	if committed != nil {
		r.Content.CommittedAt = *committed
	}

	switch state {
	case "parked":
		r.State = parking.Parked
	case "discard", "discarded":
		r.State = parking.Discarded
	default: // held, retry, releasing: a waiting row is published as soon as no parked row is before it
		r.State = parking.Waiting
		r.Reason = ""
		r.releasing = state == "releasing"
	}
	return &r, err
}

// readContent reads the columns that were parked. A row that was too large, or handed over by a command, has none.
func (s *State) readContent(ctx context.Context, r *row) error {
	const query = "SELECT c.* FROM tidegate.parked, unnest(columns, types, vals) AS c WHERE id = $1"
	var c event.Column
	var data []byte
	result, _ := s.SQL.Query(ctx, query, r.number) // ForEachRow returns the error
	_, err := pgx.ForEachRow(result, []any{&c.Name, &c.TypeOID, &data}, func() error {
		v := decoder.Value{Kind: decoder.ValueText, Data: data}
		if data == nil {
			v.Kind = decoder.ValueNull
		}
		r.addColumn(c, v)
		return nil
	})
	return err
}

// restoreColumns gives the content the types of its table. Format 1 parked most columns as text, but the type of the id decides
// the message id.
func (r *row) restoreColumns(o *source.Outbox, table []event.Column) {
	if r.Position.IsUnannounced() {
		r.shapeLike(o, table)
	}
	for _, c := range table {
		i := r.column(c.Name)
		if i >= 0 && r.Content.Columns[i].TypeOID == pgtype.TextOID && c.TypeOID != pgtype.ByteaOID {
			r.Content.Columns[i] = c
		}
	}
}

// shapeLike turns a change of a feature that had no outbox row into a row of the outbox. Such a change was parked with the columns id,
// feature_id, event_type, feature_version, created_at and previous_routing_key, in that order. They get the outbox's names, and its
// other columns are added as NULL.
func (r *row) shapeLike(o *source.Outbox, table []event.Column) {
	c := o.Table.Columns
	for i, name := range []string{c.ID, c.FeatureID, c.EventType, c.FeatureVersion, c.CreatedAt, c.PreviousRoutingKey} {
		if name != "" && i < len(r.Content.Columns) {
			r.Content.Columns[i].Name = name
		}
	}
	for _, c := range table {
		if r.column(c.Name) < 0 {
			r.addColumn(c, decoder.Value{Kind: decoder.ValueNull})
		}
	}
}

func (r *row) addColumn(c event.Column, v decoder.Value) {
	r.Content.Columns = append(r.Content.Columns, c)
	r.Content.Values = append(r.Content.Values, v)
}

func (r *row) column(name string) int {
	return slices.IndexFunc(r.Content.Columns, func(c event.Column) bool { return c.Name == name })
}

// identify completes the key, and the aggregate of a row that was handed over. A row that cannot be read stays as it is: the attempt
// to publish it parks it with the reason. Only a transient error, or the end of ctx, is returned.
func (s *State) identify(ctx context.Context, o *source.Outbox, r *row) error {
	values := r.Content.Values
	binding, err := o.Table.BindColumns(r.Content.Columns)
	if err != nil {
		read, err := outboxsql.One(ctx, s.SQL, o.Spec(), []byte(r.ID), "")
		if err != nil && (slot.Transient(err) || ctx.Err() != nil) {
			return err
		}
		if read.Values == nil {
			return nil
		}
		binding, values = read.Binding, read.Values
	}
	var ev event.Event
	_ = binding.Fill(&ev, values) // errors are found again when it is published
	r.Key = cmp.Or(string(ev.Key), r.Key)
	handedOver := r.Late != event.LateParked
	hasAggregate := ev.AggregateType != nil && ev.AggregateID != nil
	if handedOver && r.State == parking.Waiting && hasAggregate {
		r.aggregate = event.AggregateKey(nil, r.Table, ev.AggregateType, ev.AggregateID)
		r.AggregateType = string(ev.AggregateType)
		r.AggregateID = string(ev.AggregateID)
		r.EventType = string(ev.EventType)
	}
	return nil
}
