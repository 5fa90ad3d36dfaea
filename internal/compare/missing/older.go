package missing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The plan of a recovery must count every row that may be published twice, also if it compares only the gap. The later comparison of all rows
// finds such rows before the table's first message. So CompareGap reads the head of each stream, and lets PostgreSQL count them.

// headLength is how many sequences are read at the beginning of a stream.
const headLength = maxFirsts

// countOlderDoubtful sets Counts.OlderDoubtful, if the comparison is for a plan.
// That is a recovery without Window.Doubtful. It overwrites the first messages in r.Memory, so it is the last step.
func (r *run) countOlderDoubtful(ctx context.Context) error {
	if !r.Window.Recovery || r.Window.Doubtful {
		return nil
	}
	return r.eachStream(func(st *publish.Stream, state publish.State, sides map[string]int) error {
		if state.First > 1 || r.FromFirstMessage { // no older row is doubtful then: see neverRemovedRows
			return nil
		}
		err := r.readHead(ctx, st, state, sides)
		if err != nil {
			return err
		}
		for table, i := range sides {
			if r.found.Tables[i].OlderDoubtful, err = r.countBeforeHead(ctx, i); err != nil {
				return fmt.Errorf("count the older rows of %s: %w", table, err)
			}
		}
		return nil
	})
}

// readHead replaces the first messages of some sides, which are those of the stream's tail so far, with those of its head.
func (r *run) readHead(ctx context.Context, st *publish.Stream, state publish.State, sides map[string]int) error {
	for _, i := range sides {
		r.Memory.sides[i].firsts = nil
	}
	for stored, err := range st.ReadWithRetry(ctx, 0, min(headLength, state.Last)) {
		if err != nil {
			return err
		}
		id, ours := stored.ID(r.Source)
		if i, compared := sides[id.Table]; ours && compared && !id.Left {
			r.noteIfFirst(new(r.describe(i, stored, &id)))
		}
	}
	return nil
}

// countBeforeHead counts the rows of olderDoubtfulRows in the i-th side, except those that are parked or have a message in the head.
// It also leaves out the rows that CompareGap has fetched. If the ids cannot be listed, none is excepted: the result is an upper bound.
func (r *run) countBeforeHead(ctx context.Context, i int) (n int64, err error) {
	s := r.found.sides[i]
	later := *s.facts // what the comparison of all rows will know
	later.request.onlyGap = false
	later.stream.firstMessages = r.Memory.sides[i].firsts
	if later.stream.firstRows, err = s.readFirstRows(ctx, r.Tx, later.stream.firstMessages); err != nil {
		return 0, err
	}

	accounted := slices.Clone(r.ParkedIDs[s.Table.Name])
	for _, row := range later.stream.firstRows {
		accounted = append(accounted, event.KeyID(row.key))
	}
	if !canList(accounted) {
		accounted = nil
	}

	err = r.Tx.QueryRow(ctx, s.countUnfetchedQuery(later.olderDoubtfulRows(), accounted), pgx.QueryExecModeExec).Scan(&n)
	return n, err
}

// olderDoubtfulRows returns the condition for the rows that selectForRecovery doubts because they are older than the stream. The facts need to
// have only the first messages in the stream's head.
func (f *facts) olderDoubtfulRows() string {
	newer := f.beginning(rowsAtRisk{}).since

	// The table may begin later in the stream. A row that is younger than the stream cannot have had a message that is gone.
	if len(f.stream.firstMessages) == 0 && f.stream.Last > headLength {
		var ahead time.Duration
		if f.sql.Times().CreatedWithoutZone() { // no message shows the zone
			ahead = zoneSlack
		}
		newer = f.dated(">", f.datedAfter(f.stream.FirstAt, ahead))
	}
	return all(f.neverRemovedRows(), f.ownRows(), not(newer))
}
