package missing

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// The rows of a gap are new, so the end of a stream usually shows whether they are stored. But an update makes an old row look new, and its
// message may be anywhere. So a row counts as missing only if its counter, its transaction and its date all put it after a Cut. Every other
// row of the gap must have a message near the end, or be parked.
//
// One case defeats this proof. If an update during the outage gives a published row both a new counter and a new created_at, the row
// counts as new, and can be published again.

// Cut is how far continuous verification had come. A row that was inserted later can have a message only after the stream sequence Seq.
// The zero value proves nothing. There is no Cut if verification was not running, or found its rows by a partial index.
type Cut struct {
	Seq uint64
	// Such a row has a value above After in Column, whose type is Type.
	Column, After string
	Type          uint32
	// Its transaction is not below XID. At is the server's time.
	XID uint64
	At  time.Time
}

// NoProofError means that the ends of the streams cannot show which rows of a gap are missing.
type NoProofError struct {
	// Why is a clause that can follow "because".
	Why string
}

func (e *NoProofError) Error() string { return "compare only the gap: " + e.Why }

// CompareGap is Compare for the rows of the gap, those that the slot has not sent, and those that verification has not seen. If the window has
// a start, its rows are compared too. Only the missing rows are counted completely. The error is a *NoProofError if Compare is needed.
func CompareGap(ctx context.Context, c Comparison) (*Found, error) {
	switch {
	case c.Window.All || !c.Window.IsOpenEnded():
		return nil, &NoProofError{"the selection is not limited to the newest rows"}
	case c.Gap == nil || len(c.Gap.Losses) > 0:
		return nil, &NoProofError{"NATS has lost messages or records"}
	}
	c.Memory = nil // a later comparison must not take the end of a stream for all of it
	r := &run{Comparison: &c, found: &Found{OnlyGap: true}, tails: map[string]uint64{}}
	return r.compare(ctx, r.beginAtCuts, r.makeSelections, r.readTails, r.readTables, r.extendTails, r.join, r.countOlderDoubtful)
}

// CompareGapFirst is CompareGap if that has proof. Otherwise it tells beforeAll why not, and compares all rows. Without
// beforeAll, it compares all rows at once.
func CompareGapFirst(ctx context.Context, c Comparison, beforeAll func(why string) error) (*Found, error) {
	if beforeAll == nil {
		return Compare(ctx, c)
	}
	found, err := CompareGap(ctx, c)
	noProof, lacksProof := errors.AsType[*NoProofError](err)
	if !lacksProof {
		return found, err
	}
	if err := beforeAll(noProof.Why); err != nil {
		return nil, err
	}
	return Compare(ctx, c)
}

// beginAtCuts checks the cuts, and notes for each stream the lowest one.
func (r *run) beginAtCuts(context.Context) error {
	r.Recent = true // old rows are not fetched, so their messages are not extra
	r.found.recent = true
	for _, s := range r.found.sides {
		if why := s.whyNoProof(r.Gap, r.Dismissed); why != "" {
			return &NoProofError{why}
		}

		if after, shared := r.tails[s.Stream.Name]; !shared || s.Cut.Seq < after {
			r.tails[s.Stream.Name] = s.Cut.Seq
		}
	}
	return nil
}

// whyNoProof returns why the table's Cut cannot be used, or "".
// Each case alone rules the Cut out. Their order only chooses the reason that is shown.
func (f *facts) whyNoProof(gap *Gap, dismissed time.Time) string {
	cut := f.Cut
	counts := f.counts(cut.Column)
	order, _ := f.sql.Order() // without one, it has no columns
	switch {
	case f.keepsOnlyNewest() || f.RemovesConsumed():
		return "stream " + f.Stream.Name + " removes messages that are consumed or superseded"
	case !gap.hasUsableFloor(f.snapshot.nextXID):
		return "no transaction id shows where the gap begins"
	case cut.Column == "" || f.sql.TypeOf(cut.Column) != cut.Type || f.As.Moved.After(cut.At):
		return "no record shows how far the bridge had verified " + f.Table.Name
	case !counts && f.isDated() && slices.ContainsFunc(order.Columns, f.counts):
		return "the bridge has last verified " + f.Table.Name + " by " + cut.Column + ", and not by its counter"
	case !counts || !f.isDated():
		return f.Table.Name + " does not have both created_at and another column that grows with each insert"
	case !dismissed.Before(cut.At):
		return "rows were dismissed since the bridge last verified " + f.Table.Name
	}
	return whyIncomplete(f.Stream.Name, f.stream.State, cut.Seq)
}

// counts reports whether a column other than created_at grows with each insert.
func (f *facts) counts(column string) bool {
	return f.sql.GrowthOf(column).Grows() && column != f.sql.CreatedName()
}

// whyIncomplete returns why a stream may lack a message that it has stored after a sequence, or "".
func whyIncomplete(stream string, state publish.State, after uint64) string {
	switch {
	case state.Deleted > 0:
		return "single messages were deleted from stream " + stream
	case state.First > after+1 || state.Last < after:
		return "stream " + stream + " no longer has the messages that the bridge has verified last"
	}
	return ""
}

// readTails reads each stream from its lowest cut on.
func (r *run) readTails(ctx context.Context) error {
	return r.eachStream(func(st *publish.Stream, state publish.State, sides map[string]int) error {
		if _, err := r.readMessages(ctx, st, state, r.tails[st.Name], sides); err != nil {
			return err
		}
		now, err := st.Info(ctx) // messages may have expired before the read came to them
		if err != nil {
			return err
		}
		if why := whyIncomplete(st.Name, now, r.tails[st.Name]); why != "" {
			return &NoProofError{why}
		}
		return nil
	})
}

// firstExtension is how many sequences before a cut are read first.
const firstExtension = 500

// extendTails reads further and further back from the cuts, until each doubtful row has a message or is parked. It reads a quarter of a stream at
// most, or firstExtension sequences if that is more, because that work is in vain if Compare has to follow. It returns a *NoProofError as soon as
// more rows are doubtful than sequences may still be read.
func (r *run) extendTails(ctx context.Context) error {
	return r.eachStream(func(st *publish.Stream, state publish.State, sides map[string]int) error {
		after := r.tails[st.Name]
		beforeCut := after + 1 - max(state.First, 1)
		budget := min(beforeCut, max(firstExtension, state.Messages/4))
		for span := uint64(firstExtension); ; span *= 4 {
			doubtful, table, err := r.countDoubtful(st.Name)
			if err != nil || doubtful == 0 {
				return err
			}
			if doubtful > budget {
				return &NoProofError{table + " has rows that may be missing, and that are not certainly new, such as updated or backdated ones"}
			}

			span = min(span, budget)
			state.Last = after
			after -= span
			budget -= span
			if _, err := r.readMessages(ctx, st, state, after, sides); err != nil {
				return err
			}
		}
	})
}

// countDoubtful returns how many doubtful rows of a stream are neither found, nor parked, nor in the slot, and the table of one of them.
func (r *run) countDoubtful(stream string) (n uint64, table string, err error) {
	err = r.eachPair(func(p *pair, key string) {
		s := r.found.sides[p.side]
		undecided := p.doubt == inGap && p.seq == 0
		if s.Stream.Name == stream && undecided && !r.isParked(p.side, key) && !r.isInSlot(p.side, key) {
			n++
			table = s.Table.Name
		}
	})
	return n, table, err
}
