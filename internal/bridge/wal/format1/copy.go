package format1

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// copyRows writes the rows to the bucket one after the other, because the order of the writes is their order there.
func (s *State) copyRows(ctx context.Context, rows []*row) (err error) {
	tails := map[*publish.Stream]*publish.Tail{}
	tables := map[string][]event.Column{}
	for _, o := range s.Source.Outboxes {
		if tables[o.Table.Name], err = outboxsql.Columns(ctx, s.SQL, o.Table.Name); err != nil {
			return err
		}
		if tails[o.Stream] == nil {
			if tails[o.Stream], err = s.readTail(ctx, o.Stream, rows); err != nil {
				return errorpolicy.FromNATS(err)
			}
		}
	}
	for _, r := range rows {
		if err := s.copyRow(ctx, *r, tables[r.Table], tails); err != nil {
			return fmt.Errorf("copy row %d of table tidegate.parked: %w", r.number, err)
		}
	}
	return nil
}

// copyRow writes a row to the bucket, its parts first. Keys that exist are left as they are, so it may be repeated. table holds the columns
// of the row's outbox. r is passed by value, so that its content is freed afterwards.
func (s *State) copyRow(ctx context.Context, r row, table []event.Column, tails map[*publish.Stream]*publish.Tail) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if err := s.readContent(ctx, &r); err != nil {
		return err
	}
	// The name is made from the original position, which compare may clear.
	position := r.Position
	if o := s.Source.Outbox(r.Table); o != nil {
		r.restoreColumns(o, table)
		if err := s.identify(ctx, o, &r); err != nil {
			return err
		}
		if r.State.Unresolved() {
			r.compare(o, tails[o.Stream])
		}
	}
	r.Name = parking.NameOf(r.Table, r.Key, r.Run, position)
	r.Aggregate = parking.AggregateOf(r.aggregate)
	var m event.Message
	parts := r.Fill(&m, func(key string) string { return key }, s.NATS.MaxEntry())
	for _, m := range append(parts, m) {
		if err := s.create(ctx, &m); err != nil {
			return err
		}
	}
	return nil
}

// readTail reads the messages that may be those of the rows, and those after the checkpoint. Without a checkpoint of format 1,
// any row may have been published since it was parked, so the whole stream is searched.
func (s *State) readTail(ctx context.Context, st *publish.Stream, rows []*row) (*publish.Tail, error) {
	state, err := st.Info(ctx)
	if err != nil {
		return nil, err
	}

	checkpointSeq := state.Last
	if s.Checkpoint != nil {
		checkpointSeq = s.Checkpoint.Streams[st.Name].Seq
	}
	var after uint64
	if _, old := s.Checkpoint.Format1(); old {
		after = checkpointSeq
	}
	wanted := map[[2]string]bool{}
	for _, r := range rows {
		if o := s.Source.Outbox(r.Table); o != nil && o.Stream == st {
			wanted[[2]string{r.Table, r.ID}] = true
			if r.releasing {
				after = min(after, r.from)
			}
		}
	}

	tail := publish.NewTail(st, s.Source.Config.Source.Name, checkpointSeq, state)
	for m, err := range st.ReadWithRetry(ctx, max(after+1, state.First)-1, state.Last) {
		if err != nil {
			return nil, err
		}
		id, ours := m.ID(s.Source.Config.Source.Name)
		if !ours {
			continue
		}
		if m.Seq > checkpointSeq || wanted[[2]string{id.Table, event.KeyID(id.Key)}] {
			tail.Add(m)
		}
	}
	return tail, nil
}

// compare records in the row what the stream has of it already.
func (r *row) compare(o *source.Outbox, tail *publish.Tail) {
	has := func(suffix string) bool {
		id := append(event.AppendMsgID(nil, r.Source, r.Table, []byte(r.Key), r.Run), suffix...)
		_, released := tail.Has(id, r.aggregate, r.Position)
		_, repaired := tail.Has(id, r.aggregate, event.Position{})
		return released || repaired
	}
	removes, overtaken := tail.Overtaken(r.aggregate, r.Position)
	previousKey := r.column(cmp.Or(o.Table.Columns.PreviousRoutingKey, "previous_routing_key"))
	if previousKey >= 0 && has(event.LeftMark) {
		// The message for the place that the row has left is stored. Without the previous key it is not sent again.
		r.Content.Values[previousKey] = decoder.Value{Kind: decoder.ValueNull}
	}
	switch {
	case has(""):
		r.State = parking.Released
	case r.releasing && overtaken && tail.Stream.MaxMsgsPerSubject > 0:
		// The row was being published, and a later message of its aggregate may have replaced it.
		r.State = parking.Released
	case overtaken && removes:
		// park.order: skip has let later rows pass. By its position, a session would take the row for stored and removed since.
		r.Position = event.Position{}
	}
}
