// Package stale finds rows that were updated by the transaction that inserted them. A slot sends only the insert, so their events have
// values that no session ever saw. Publishing updates too would make the application's UPDATE fail on a table without a replica identity.
//
// A Sampler keeps digests of some inserts as the slot sends them. A Check soon reads these rows from the table. If one differs, and its
// own transaction has written it, the outbox's record of verification names it: see records.Stale. Code that writes a row in two steps
// does so for every event of a kind, so a sample finds it. A single row is missed if it is not in the sample, if the update changes its id, or if
// it is deleted or updated again before the look.
package stale

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// looksPerInterval is how many looks there are at most in slot.verify_interval. A later update of a row, such as a mark, hides who
	// has changed it, so a look cannot wait for a round of verification.
	looksPerInterval = 10
	// restFactor times the duration of a look is the pause after it, up to slot.verify_interval.
	restFactor = 20
	// mostTries is how many looks try to compare a row. With the default interval, they take at least two minutes.
	mostTries = 40
	// lastsIntervals is for how many of slot.verify_interval after a finding an unchanged row does not end it. Such a row may only be of
	// another event type.
	lastsIntervals = 10
)

// Check compares sampled rows with their tables. It sends no statement while no row arrives.
type Check struct {
	Source  *source.Source
	Samples *Samples
	// NATS returns the present connection.
	NATS func() *publish.Conn
	// Changed is called when a record has changed.
	Changed func()

	outboxes []*outbox
	warned   time.Time
}

// outbox is what a Check keeps of an outbox between looks.
type outbox struct {
	*source.Outbox
	// postponed holds the rows that the last look could not compare.
	postponed []*row
	defined   definition
}

// Run looks whenever rows have arrived, until ctx ends.
func (c *Check) Run(ctx context.Context) {
	for _, o := range c.Source.Kept() {
		c.outboxes = append(c.outboxes, &outbox{Outbox: o})
	}
	interval := c.Source.Config.Slot.VerifyInterval
	pause := interval / looksPerInterval
	for c.awaitRows(ctx, pause) {
		began := time.Now()
		for _, o := range c.outboxes {
			c.look(ctx, o)
		}
		if retry.Sleep(ctx, min(max(pause, restFactor*time.Since(began)), interval)) != nil {
			return
		}
	}
}

// awaitRows returns true at the next commit of a sampled row, and false when ctx ends. If rows are waiting already, it waits only for
// pause. It does wait, because a look right after a commit can tell the most: see transaction.hasUpdated.
func (c *Check) awaitRows(ctx context.Context, pause time.Duration) bool {
	var due <-chan time.Time
	select {
	case <-c.Samples.arrived:
		due = time.After(pause)
	default:
	}
	for _, o := range c.outboxes {
		if len(o.postponed) > 0 {
			due = time.After(pause)
			break
		}
	}

	select {
	case <-c.Samples.arrived:
	case <-due:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// look compares the rows of an outbox, and records the result. It postpones those that it cannot compare yet.
func (c *Check) look(ctx context.Context, o *outbox) {
	rows := append(o.postponed, c.Samples.take(o.Table.Name)...)
	o.postponed = nil
	if len(rows) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()

	found, err := c.compare(ctx, o, rows)
	if err == nil {
		err = c.record(ctx, o.Table.Name, found)
	}
	if err == nil {
		rows = found.invisible
	}
	for _, r := range rows[:min(len(rows), sampleSize)] {
		r.tries++
		if r.tries < mostTries {
			o.postponed = append(o.postponed, r)
		} else if err != nil && time.Since(c.warned) > time.Hour {
			c.warned = time.Now()
			c.Source.Log.Warn("cannot check whether new rows were updated by their own transaction", "table", o.Table.Name, "error", err)
		}
	}
}

// record begins, renews or ends the finding in an outbox's record.
func (c *Check) record(ctx context.Context, table string, found result) error {
	if found.stale.IsZero() && found.newestUnchanged.IsZero() {
		return nil
	}
	store := records.Of(c.Source, c.NATS())
	v, err := store.ReadVerified(ctx, table)
	if err != nil {
		return err
	}
	before := v.Stale
	isCured := !before.IsZero() && found.newestUnchanged.After(before.FoundAt.Add(lastsIntervals*c.Source.Config.Slot.VerifyInterval))
	if found.stale.IsZero() && !isCured {
		return nil
	}

	err = store.Under(slotlock.None).ChangeVerified(ctx, table, func(v records.Verified) records.Verified {
		v.Stale = found.stale
		return v
	})
	if err != nil {
		return err
	}
	switch {
	case found.stale.IsZero():
		c.Source.Log.Info("new rows are no longer updated by their own transaction", "table", table)
	case before.IsZero():
		c.Source.Log.Error("a row was updated by the transaction that inserted it; the slot has sent only the insert",
			"table", table, "id", found.stale.ID, "changed", found.stale.Changed, "hint", records.StaleHint)
	}
	c.Changed()
	return nil
}
