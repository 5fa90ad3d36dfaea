package instance

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// RefusedLookupError says why the table of a row's feature cannot be read. It wraps an *event.SchemaError, because all rows of
// the outbox wait in the same way as if it did not fit its mapping.
type RefusedLookupError struct{ schema *event.SchemaError }

func (e *RefusedLookupError) Error() string { return e.schema.Reason }
func (e *RefusedLookupError) Unwrap() error { return e.schema }

// IsRefusedLookup reports whether err is a *RefusedLookupError.
func IsRefusedLookup(err error) bool { return err != nil && errors.As(err, new(*RefusedLookupError)) }

// LacksFeature reports whether a row is unpublishable because the table of its feature does not exist. The table may be in the middle of
// a reload, so the feature must not be called missing: consumers would delete it.
func LacksFeature(err error) bool { return errors.Is(err, lookup.ErrNoTable) }

// lookUpNext is Lookup.Next, but makes the rows of a refused table Unreadable. Each call tries that table again, so that no row
// is judged by an earlier state.
func (p *Preparer) lookUpNext(ctx context.Context, batch []*lookup.Row) (int, error) {
	n, err := p.Lookup.Next(ctx, batch, p.room)
	if err == nil {
		return n, nil
	}
	refused := p.Lookup.Refused()
	i := slices.IndexFunc(p.outboxes, func(o *source.Outbox) bool { return refused != nil && o.Features == refused.Table })
	if i < 0 {
		return 0, err
	}
	unreadable, err := p.whyUnreadable(ctx, p.outboxes[i], err)
	if err != nil {
		return 0, err
	}

	isRefused := func(r *lookup.Row) bool { return r.Table == refused.Table && r.Given == refused.Given }
	n = len(batch)
	if others := slices.DeleteFunc(slices.Clone(batch), isRefused); len(others) > 0 {
		answered, err := p.lookUpNext(ctx, others)
		if err != nil {
			return 0, err
		}
		if answered < len(others) {
			n = slices.Index(batch, others[answered])
		}
	}
	for _, r := range batch[:n] {
		if isRefused(r) {
			r.Feature.Reset()
			r.Unreadable = unreadable
		}
	}
	return n, nil
}

// whyUnreadable returns the reason with which the rows of an outbox are parked after a refusal, or an error if they are not.
func (p *Preparer) whyUnreadable(ctx context.Context, o *source.Outbox, refusal error) (reason, err error) {
	if LacksFeature(refusal) && p.AwaitsTable != nil {
		awaits, err := p.AwaitsTable(ctx, o)
		if err != nil {
			return nil, err
		}
		if awaits {
			return fmt.Errorf("look up %s: %w: the row is published as soon as that table has its feature. If the feature is gone, "+
				"retry the row once the table is complete, or discard it", o.Features.Table, lookup.ErrNoTable), nil
		}
	}
	if p.OnRefused == nil {
		return nil, refusal
	}
	p.OnRefused(o)
	return &RefusedLookupError{&event.SchemaError{Table: o.Table.Name, Reason: refusal.Error() + ": " + exitcode.Hint(refusal)}}, nil
}

// queueRefused makes a new row whose look-up was refused wait with all others of its outbox. A parked row stays in its queue.
func (p *Preparer) queueRefused(r *inflight.Row) {
	if !r.Parked && IsRefusedLookup(r.Unpublishable) {
		p.Identify(r)
	}
}
