package missing

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// clockSlack is how far the clock of NATS may be behind a row's created_at before the whole stream has to be read.
const clockSlack = time.Minute

// skipOld returns the stream sequence up to which StoredSince leaves messages out, or 0.
// If it may leave some out, it sets r.omitsOld for readOldMessages.
func (r *run) skipOld(ctx context.Context, st *publish.Stream, state publish.State) (uint64, error) {
	from := r.StoredSince.Add(-clockSlack)
	if r.StoredSince.IsZero() || !state.FirstAt.Before(from) {
		return 0, nil
	}
	r.omitsOld = true
	return st.LastBefore(ctx, from, state.Last)
}

// readOldMessages reads the streams again, from their beginning, if a row's message may be among those that StoredSince has left
// out. A row can be dated later than it was published.
func (r *run) readOldMessages(ctx context.Context) error {
	if !r.omitsOld {
		return nil
	}
	lacks := false
	err := r.eachPair(func(p *pair, key string) {
		judged := p.ordinal > 0 || p.doubt == inGap
		if judged && p.seq == 0 && !r.isParked(p.side, key) {
			lacks = true
		}
	})
	if err != nil || !lacks {
		return err
	}
	r.StoredSince = time.Time{}
	for i, s := range r.Sides {
		r.Memory.sides[i] = remembered{table: s.Table.Name, stream: s.Stream.Name}
	}
	if err := r.Memory.emptySpools(r.Dir); err != nil {
		return err
	}
	return r.readStreams(ctx)
}
