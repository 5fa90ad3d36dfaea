package missing

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// facts is all that selectRows knows about one outbox.
type facts struct {
	// table has the columns, and the records from NATS as they apply now.
	*table
	request  request
	snapshot snapshot
	stream   streamFacts

	// ahead is how much later than its insert a row may be dated, as the rows show that are dated in the future.
	ahead time.Duration
	// marksMayBeForeign means that nothing shows whether tidegate or another relay has marked a row. It is read only for a recovery.
	marksMayBeForeign bool
}

// request is what the caller asks for. Most fields are those of Comparison.
type request struct {
	window               Window
	gap                  *Gap
	notBefore, dismissed time.Time
	fromFirstMessage     bool
	heldFrom             uint64
	// onlyGap is set for CompareGap.
	onlyGap bool
	// recentFrom is the lowest transaction id whose rows Comparison.Recent reads. It is 0 if all rows are read.
	recentFrom uint64
}

// snapshot describes the snapshot in which the rows are read.
type snapshot struct {
	// at is by the server's clock.
	at time.Time
	// nextXID is the lowest transaction id above all that it sees.
	nextXID uint64
}

// streamFacts is what a stream has shown about one table.
type streamFacts struct {
	publish.State
	// firstMessages holds the table's first messages, and firstRows those of their rows that still exist.
	firstMessages []firstMessage
	firstRows     []firstRow
	// coveredBelow, if set, is a transaction id. A limit may have removed the messages of rows from there on before they were read.
	coveredBelow uint64
}

// isTrimmed reports whether the stream has removed its oldest messages.
func (s *streamFacts) isTrimmed() bool { return s.First > 1 }

// readTableFacts reads the facts for which no message is needed. state is that of the table's stream.
func (r *run) readTableFacts(ctx context.Context, of TableAndStream, state publish.State) (*facts, error) {
	t, err := openTable(ctx, r.Tx, of, r.Window)
	if err != nil {
		return nil, err
	}
	if t.As, err = t.readPublishedAs(ctx, r.Now, r.Window); err != nil {
		return nil, err
	}
	if !t.sql.Marks { // polling has no boundary
		if t.Boundary, err = t.Boundary.Applicable(ctx, r.Tx, t.sql); err != nil {
			return nil, err
		}
	}

	f := &facts{table: t, snapshot: r.snapshot, stream: streamFacts{State: state}}
	if f.ahead, err = t.readAhead(ctx, r.Tx, r.snapshot.at); err != nil {
		return nil, err
	}
	if r.Window.Recovery && t.sql.MarkColumn() != "" && !t.Takeover.Recorded {
		own, err := outboxsql.MadeByMigrate(ctx, r.Tx, t.Table.Name)
		if err != nil {
			return nil, err
		}
		f.marksMayBeForeign = !own
	}
	return f, nil
}

// makeSelections completes the facts of each table with what was read of its stream, and selects its rows.
func (r *run) makeSelections(ctx context.Context) (err error) {
	for i, s := range r.found.sides {
		s.request = r.request()
		s.stream.firstMessages = r.Memory.sides[i].firsts
		s.stream.coveredBelow = r.Memory.sides[i].coveredBelow
		if s.needsFirstRows() {
			if s.stream.firstRows, err = s.readFirstRows(ctx, r.Tx, s.stream.firstMessages); err != nil {
				return &TableError{s.Table.Name, err}
			}
		}
		s.selection = selectRows(s.facts)
	}
	return nil
}

func (r *run) request() request {
	q := request{
		window:           r.Window,
		gap:              r.Gap,
		notBefore:        r.NotBefore,
		dismissed:        r.Dismissed,
		fromFirstMessage: r.FromFirstMessage,
		heldFrom:         r.HeldFrom,
		onlyGap:          r.found.OnlyGap,
	}
	if r.Recent {
		q.recentFrom = r.Memory.floor
	}
	return q
}
