package source

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/process/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// RequireKeptRows returns an error if the application deletes the rows of an outbox (rows: deleted): committed rows then cannot
// be read any more. doing names the operation in the error.
func (s *Source) RequireKeptRows(doing string) error {
	if s.Polls() && s.Config.Poll.Published == "delete" {
		return &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("%s: published rows are deleted (poll.published: delete), so there is nothing to compare or to publish again", doing),
			Hint: "tidegate status shows the rows that are still unpublished",
		}
	}
	for i := range s.Config.Outboxes {
		if o := &s.Config.Outboxes[i]; o.Rows == "deleted" {
			return &exitcode.Error{
				Code: exitcode.Usage,
				Err:  fmt.Errorf("%s: the application deletes the rows of outbox %s (rows: deleted), so they can no longer be read", doing, o.Table),
				Hint: "only an outbox that keeps its rows can be compared with its stream or published again",
			}
		}
	}
	return nil
}

// Sides opens the streams of the outboxes for a comparison. cp may be nil.
func (s *Source) Sides(ctx context.Context, conn *publish.Conn, cp *publish.Checkpoint) (sides []backfill.Side, err error) {
	streams := map[string]*publish.Stream{}
	for _, o := range s.Outboxes {
		st := streams[o.StreamName]
		if st == nil {
			if st, err = conn.OpenStream(ctx, o.StreamName, s.Subjects(o.StreamName)); err != nil {
				return nil, err
			}
			if cp != nil {
				st.ReadOnly(cp.Subjects[st.Name])
			}
			streams[st.Name] = st
		}
		sides = append(sides, o.Side(st, cp))
	}
	return sides, nil
}

// Side returns the outbox with its stream, for a comparison. cp may be nil.
func (o *Outbox) Side(st *publish.Stream, cp *publish.Checkpoint) backfill.Side {
	side := backfill.Side{Table: o.Rows(), Stream: st}
	if cp != nil {
		side.ForeignUpTo = cp.ForeignUpTo[st.Name]
	}
	return side
}

// ParkedRows returns a function that reports whether a row is in the bucket of parked rows, by table and key. Discarded rows
// count too: they are not missing. Deliberate redeliveries do not count.
func (s *Source) ParkedRows(ctx context.Context, conn *publish.Conn) (func(table, key string) bool, error) {
	return s.rowsIn(ctx, conn, parking.Parked, parking.Waiting, parking.Discarded)
}

// DiscardedRows is ParkedRows for discarded rows alone.
func (s *Source) DiscardedRows(ctx context.Context, conn *publish.Conn) (func(table, key string) bool, error) {
	return s.rowsIn(ctx, conn, parking.Discarded)
}

func (s *Source) rowsIn(ctx context.Context, conn *publish.Conn, states ...parking.State) (func(table, key string) bool, error) {
	rows, err := parking.List(ctx, conn, s.Config.Source.Name)
	parked := map[string]bool{}
	for _, r := range rows {
		if r.Run == "" && slices.Contains(states, r.State) {
			parked[r.Table+"\x00"+r.Key] = true
		}
	}
	return func(table, key string) bool {
		undated, _, _ := strings.Cut(key, "@") // the key of a row above publish.max_row may lack its created_at
		return parked[table+"\x00"+key] || parked[table+"\x00"+undated]
	}, errorpolicy.FromNATS(err)
}

// lookBack is how much older than the checkpoint created_at may be in a row that was committed after it: created_at is when the
// row's transaction began. Rows of that time that the streams already hold are not published again.
const lookBack = 24 * time.Hour

// DeletedBefore returns when the youngest row may have been committed that tidegate maintain has deleted, or zero if it deletes none.
func (s *Source) DeletedBefore(now time.Time) time.Time {
	if s.Config.Retention.Keep == 0 {
		return time.Time{}
	}
	return now.Add(lookBack - s.Config.Retention.Keep)
}

// GapStart returns the earliest created_at of rows that a lost slot may not have delivered, or zero if that is not known.
func GapStart(cp *publish.Checkpoint) time.Time {
	if cp == nil || cp.CommittedAt.IsZero() {
		return time.Time{}
	}
	return cp.CommittedAt.Add(-lookBack)
}
