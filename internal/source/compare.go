package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Replayable returns why the published rows of the outbox cannot be read again, or nil.
func (o *Outbox) Replayable() error {
	switch {
	case o.spec.Deletes:
		return errors.New("published rows are deleted (poll.published: delete), so there is nothing to compare or to publish again")
	case o.Config.Rows == "deleted":
		return fmt.Errorf("the application deletes the rows of outbox %s (rows: deleted), so they can no longer be read", o.Table.Name)
	}
	return nil
}

// Kept returns the outboxes that are Replayable.
func (s *Source) Kept() []*Outbox {
	return slices.DeleteFunc(slices.Clone(s.Outboxes), func(o *Outbox) bool { return o.Replayable() != nil })
}

// LeftOut returns the tables of the other outboxes.
func (s *Source) LeftOut() []string {
	tables := []string{}
	for _, o := range s.Outboxes {
		if o.Replayable() != nil {
			tables = append(tables, o.Table.Name)
		}
	}
	return tables
}

// RequireKeptRows returns an error if no outbox is Replayable. doing names the operation in the error.
func (s *Source) RequireKeptRows(doing string) error {
	if len(s.Kept()) > 0 {
		return nil
	}
	if len(s.Outboxes) == 0 {
		return &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("%s: the configuration has only tables, which keep no history: %s", doing, strings.Join(s.TableNames(), ", ")),
			Hint: "tidegate snapshot TABLE publishes the present rows of a table again",
		}
	}
	o := s.Outboxes[0]
	hint := "only an outbox that keeps its rows can be compared with its stream or published again"
	if o.spec.Deletes {
		hint = "tidegate status shows the rows that are still unpublished"
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("%s: %w", doing, o.Replayable()), Hint: hint}
}

// TablesAndStreams opens the streams of the Kept outboxes for a comparison. cp may be nil. The streams named by absent count as empty.
func (r Records) TablesAndStreams(ctx context.Context, cp *publish.Checkpoint, absent ...string) (sides []missing.TableAndStream, err error) {
	streams := map[string]*publish.Stream{}
	for _, o := range r.source.Kept() {
		st := streams[o.StreamName]
		gone := slices.Contains(absent, o.StreamName)
		if gone {
			st = &publish.Stream{Name: o.StreamName}
		} else if st == nil {
			if st, err = r.conn.OpenStream(ctx, o.StreamName, r.source.Subjects(o.StreamName)); err != nil {
				return nil, err
			}
			streams[st.Name] = st
		}
		side, err := r.TableAndStream(ctx, o, st, cp)
		if err != nil {
			return nil, err
		}
		side.Absent = gone
		sides = append(sides, side)
	}
	return sides, nil
}

// TableAndStream returns an outbox with its stream, for a comparison. cp may be nil, and then st too.
func (r Records) TableAndStream(ctx context.Context, o *Outbox, st *publish.Stream, cp *publish.Checkpoint) (side missing.TableAndStream, err error) {
	side = missing.TableAndStream{Table: o.Spec(), Stream: st}
	if cp != nil {
		side.ForeignUpTo = cp.ForeignUpTo[st.Name]
	}
	if side.Boundary, err = r.ReadBoundary(ctx, o); err != nil {
		return side, err
	}
	if side.As, err = r.StoredIDs(ctx, o); err != nil {
		return side, err
	}
	side.Takeover, err = r.Takeover(ctx, o)
	return side, errorpolicy.FromNATS(err)
}

// ParkedRows returns a function that reports whether a row is in the bucket of parked rows, by table and key. Discarded rows
// count too: they are not missing. Deliberate redeliveries do not count.
func (r Records) ParkedRows(ctx context.Context) (func(table, key string) bool, error) {
	return r.rowsIn(ctx, parking.Parked, parking.Waiting, parking.Discarded)
}

// DiscardedRows is ParkedRows for discarded rows alone.
func (r Records) DiscardedRows(ctx context.Context) (func(table, key string) bool, error) {
	return r.rowsIn(ctx, parking.Discarded)
}

func (r Records) rowsIn(ctx context.Context, states ...parking.State) (func(table, key string) bool, error) {
	rows, err := parking.List(ctx, r.conn, r.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	keys := map[[2]string][]string{} // by table and id
	for _, row := range rows {
		if row.Run == "" && slices.Contains(states, row.State) {
			id, _, _ := strings.Cut(row.Key, "@")
			keys[[2]string{row.Table, id}] = append(keys[[2]string{row.Table, id}], row.Key)
		}
	}
	ids, err := r.readIDs(ctx)
	return func(table, key string) bool {
		id, _, _ := strings.Cut(key, "@") // the key of a row above publish.max_row may lack its created_at
		return slices.ContainsFunc(keys[[2]string{table, id}], func(parked string) bool { return parked == id || ids.of(table).MayHaveHad(key, parked) })
	}, err
}

// DeletedBefore returns when the youngest row may have been committed that tidegate maintain has deleted, or zero if it deletes none.
func (s *Source) DeletedBefore(now time.Time) time.Time {
	if s.Config.Retention.Keep == 0 {
		return time.Time{}
	}
	return now.Add(missing.LookBack - s.Config.Retention.Keep)
}

// GapStart returns the earliest created_at of rows that a lost slot may not have delivered, or zero if that is not known.
func GapStart(cp *publish.Checkpoint) time.Time {
	if cp == nil || cp.CommittedAt.IsZero() {
		return time.Time{}
	}
	return cp.CommittedAt.Add(-missing.LookBack)
}
