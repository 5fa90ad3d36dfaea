package poller

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// firstStart holds what a start has found out about earlier publishing, if NATS has no record that the source was ever
// polled. Either the source is new, or NATS has lost its records.
type firstStart struct {
	uses map[*source.Outbox]earlier.PolledUse
	gap  *records.OpenGap
	// sql is the connection on which the takeovers are read. If it is nil, each opens its own.
	sql *pgx.Conn
}

// recordTakeovers calls recordTakeover for the readable outboxes. If the source has polled before and NATS has lost its records, it
// first records a gap: a note that marked rows may be missing from the streams.
func recordTakeovers(ctx context.Context, r *instance.Resources, lock *slotlock.Lock, found survey) error {
	first, err := readFirstStart(ctx, r, lock)
	if err != nil {
		return err
	}
	if first != nil && len(r.Source.Outboxes) > 1 {
		if first.sql, err = r.Source.ConnectSQL(ctx, "takeover"); err != nil {
			return err
		}
		defer source.CloseSQL(ctx, first.sql)
	}
	added := r.Earlier().Added(nil)
	return found.checkEach(r.Source.Outboxes, func(o *source.Outbox) error { return recordTakeover(ctx, r, lock, o, first, added) })
}

// readFirstStart finds out whether the outboxes were published before. It returns nil if NATS has a record that the source
// was polled, because this is then no first start.
// If the source has polled before, and NATS has lost its records, it records a gap.
func readFirstStart(ctx context.Context, r *instance.Resources, lock *slotlock.Lock) (*firstStart, error) {
	store := r.Records().Under(lock)
	if first, err := store.NeverPolled(ctx); err != nil || !first {
		return nil, err
	}
	uses, lost, err := r.Earlier().PolledUses(ctx)
	if lost != nil {
		err = store.OpenPolledGap(ctx, lost)
	}
	if err != nil {
		return nil, err
	}
	gap, err := store.ReadGap(ctx)
	return &firstStart{uses: uses, gap: gap}, err
}

// recordTakeover records who has marked the rows of an outbox that are already marked: another relay (a takeover), or this
// source. It must run before the outbox's first batch. first is nil unless this is the first start of the source.
//
// Commands such as verify expect no message for another relay's rows. A takeover that is wrongly recorded would hide lost
// events of this source. One that is wrongly left out would make the other relay's rows look missing, and a repair would
// publish them again. So if nothing shows who has marked the rows of an added outbox, the error is an earlier.UndecidedError.
func recordTakeover(ctx context.Context, r *instance.Resources, lock *slotlock.Lock, o *source.Outbox, first *firstStart, added *earlier.Added) error {
	store := r.Records().Under(lock)
	if first != nil {
		store = r.Records().ReadingOn(first.sql).Under(lock)
	}
	r.RenewTakeover(ctx, lock, o)
	was, err := store.PolledWith(ctx, o.Table.Name)
	if kvrecord.StopsOneOutbox(err) {
		return nil
	}
	if err != nil {
		return err
	}

	var (
		before        earlier.PolledUse
		ownEventsLost bool
	)
	if first != nil {
		before = first.uses[o]
		streamLost := first.gap != nil && first.gap.Losses[o.StreamName].Whole
		ownEventsLost = streamLost && (!first.gap.Why.IsFromMarks() || !before.TakesOver)
	} else if was.Column == "" {
		if before, err = added.Use(ctx, o); err != nil {
			return err
		}
	}

	namesMark := o.Spec().Published.Column != ""
	neverPolled := func() (bool, error) { return store.NeverPolled(ctx) }
	switch {
	case first == nil && was.Column == outboxsql.PublishedAt: // the source has polled with the default mark before, so the marks are its own
		if namesMark {
			err = store.RecordNoTakeover(ctx, o)
		}
	case before.PriorUse == earlier.Published && before.TakesOver:
		err = store.RecordTakeover(ctx, o, before.Began, neverPolled)
	case before.PriorUse == earlier.Published, ownEventsLost: // this source has made the marks
		err = store.RecordNoTakeover(ctx, o)
	case namesMark || before.TakesOver: // store it even without marked rows: it also shows which rows with an unknown status are new
		if before.AllPending && isUnrecorded(ctx, store, o) {
			return store.RecordNoTakeover(ctx, o) // the same record, without reading the table again
		}
		err = store.RecordTakeover(ctx, o, outboxsql.Beginning{}, neverPolled)
	}
	return err
}

// isUnrecorded reports whether an outbox certainly has no record of a takeover.
func isUnrecorded(ctx context.Context, store records.Writer, o *source.Outbox) bool {
	stored, err := store.Takeover(ctx, o)
	return err == nil && !stored.Recorded
}
