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
	before decoder.LSN       // later commits are new
	upTo   map[string]uint64 // by stream: the last sequence from the former database
	read   map[*publish.Stream]*history.Overlap
	log    *slog.Logger
}

// SkipOverlap makes Prepare skip outbox rows that commit before an LSN, if their stream holds them up to its sequence in upTo. A stream
// is read when the first such row arrives, which after most upgrades is never.
func (p *Preparer) SkipOverlap(before decoder.LSN, upTo map[string]uint64, log *slog.Logger) {
	p.overlap = &overlap{before, upTo, map[*publish.Stream]*history.Overlap{}, log}
}

// skipOverlapping marks a row as done if it was published from the former database. If its key may recur, only equal content shows
// that, so the row's message must be built.
func (p *Preparer) skipOverlapping(ctx context.Context, r *inflight.Row, built bool) error {
	o, ev := p.overlap, &r.Event
	switch {
	case o == nil || r.Pub.Done || r.Pub.OutOfOrder || r.Pub.Position.IsZero():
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
			probe.First, probe.Missing = nil, true // a message that was removed since proves nothing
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
	if stored = o.read[st]; stored != nil {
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
