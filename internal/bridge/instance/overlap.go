package instance

import (
	"bytes"
	"context"
	"errors"
	"log/slog"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// overlap is what a Preparer needs to skip the rows that were published from the source's former database.
type overlap struct {
	// before is the LSN from which commits are new.
	before decoder.LSN
	// upTo holds for each stream its last sequence from the former database.
	upTo map[string]uint64
	// read holds the streams that were read so far.
	read map[*publish.Stream]*history.Overlap
	log  *slog.Logger
}

// SkipOverlap makes Prepare skip outbox rows that commit before an LSN, if their stream holds them up to its sequence in upTo. A stream
// is read when the first such row arrives, which after most upgrades is never.
func (p *Preparer) SkipOverlap(before decoder.LSN, upTo map[string]uint64, log *slog.Logger) {
	p.overlap = &overlap{before, upTo, map[*publish.Stream]*history.Overlap{}, log}
}

// skipOverlapping skips a row that was published from the former database. It is called before and after the row's message is built.
// The first call decides for a unique key. If the key may recur, only equal content shows that it is the same row, so the second does.
func (p *Preparer) skipOverlapping(ctx context.Context, r *inflight.Row, built bool) error {
	o, ev := p.overlap, &r.Event
	switch {
	case o == nil || r.Pub.Done:
		return nil
	case r.Pub.OutOfOrder || r.Pub.Position.IsZero(): // it does not come from the slot
		return nil
	case r.Pub.Position.Commit >= o.before:
		clear(o.read)
		return nil
	case r.Outbox.Changes != nil || ev.ID == nil || mayRecur(ev.Key) != built:
		return nil
	}

	stored, err := o.of(ctx, r.Pub.Stream, p.source)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	for _, seq := range stored.Find(history.Row{Table: ev.Table.Name, Key: string(ev.Key), AggregateType: string(ev.AggregateType), AggregateID: string(ev.AggregateID)}) {
		same := !built
		if built {
			probe := r.Pub.Row
			probe.First = nil
			probe.Missing = true // a message that was removed since proves nothing
			if same, err = r.Pub.Stream.VerifyDuplicate(ctx, seq, &probe); err != nil && !errors.Is(err, publish.ErrForgotten) {
				return errorpolicy.FromNATS(err)
			}
		}
		if same {
			p.skip(r, seq)
			break
		}
	}
	return nil
}

// of returns what a stream holds from the former database.
func (o *overlap) of(ctx context.Context, st *publish.Stream, source string) (stored *history.Overlap, err error) {
	stored = o.read[st]
	if stored != nil {
		return stored, nil
	}
	o.log.Info("reading the events of the former database", "stream", st.Name, "sequence", o.upTo[st.Name])
	if stored, err = history.ReadOverlap(ctx, st, source, o.upTo[st.Name]); err != nil {
		return nil, err
	}
	o.log.Info("skipping rows that were published from the former database", "stream", st.Name, "messages", stored.Len())
	o.read[st] = stored
	return stored, nil
}

// mayRecur reports whether another row may have the same key: it has no creation time, and is no uuid.
func mayRecur(key []byte) bool {
	const uuidLen = 36
	return !bytes.ContainsRune(key, '@') && (len(key) != uuidLen || new(pgtype.UUID).Scan(string(key)) != nil)
}
