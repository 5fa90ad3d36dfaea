package doctor

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// outboxCheck returns the findings for outbox i. It asks PostgreSQL only through the f that it is given, and runs beside the checks of other
// outboxes.
type outboxCheck func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding

// mostSilences is after how many outboxes in a row without an answer a check leaves out the rest. Each would wait for the whole limit.
const mostSilences = 3

// eachOutbox runs a check for all outboxes, and returns the findings in their order. One without an object gets its outbox.
// Each outbox has a limit of its own, and a working connection.
func (f *Facts) eachOutbox(check outboxCheck) []Finding {
	findings := make([][]Finding, len(f.outboxes))
	todo := make(chan int, len(f.outboxes))
	for i := range f.outboxes {
		todo <- i
	}
	close(todo)

	var silences atomic.Int32
	var working sync.WaitGroup
	for _, worker := range append([]*Facts{f}, f.helpers...) {
		working.Go(func() {
			for silences.Load() < mostSilences && worker.reconnect() {
				i, more := <-todo
				if !more {
					return
				}

				findings[i] = worker.checkOutbox(check, i)
				if slices.ContainsFunc(findings[i], Finding.isUnanswered) {
					silences.Add(1)
				} else {
					silences.Store(0)
				}
			}
		})
	}
	working.Wait()

	for i := range todo {
		findings[i] = one(notReached(f.sqlErr).of(f.outboxes[i].Table.Name))
	}
	return slices.Concat(findings...)
}

func (f *Facts) checkOutbox(check outboxCheck, i int) []Finding {
	ctx, cancel := f.whileAnswered()
	defer cancel()

	o := f.outboxes[i]
	all := check(ctx, f, i, o)
	all = append(all, passedOver(ctx, all)...)
	for j := range all {
		if all[j].Object == "" {
			all[j].Object = o.Table.Name
		}
	}

	if f.lockOn(o) == nil && slices.ContainsFunc(all, Finding.isLocked) { // a migration that has begun meanwhile may lock further outboxes
		f.readLocks(ctx)
	}
	return all
}

// notReached returns the finding for an outbox that eachOutbox has left out.
func notReached(sqlErr error) Finding {
	if sqlErr != nil && !isTimeout(sqlErr) {
		return notChecked(connected().what)
	}
	return timedOut("the remaining outboxes, because a server has stopped answering")
}

// unlessLocked is for a check that needs a lock on the table. It spares an outbox that is known to be locked another wait.
func unlessLocked(check outboxCheck) outboxCheck {
	return func(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
		if locked := f.lockOn(o); locked != nil {
			return locked
		}
		return check(ctx, f, i, o)
	}
}

// lockOn returns a finding if an outbox is known to be locked.
func (f *Facts) lockOn(o *source.Outbox) []Finding {
	if lock, locked := f.locks.OnReads(o.Table.Name); locked {
		return one(lockedOut("the table, because " + lock.Text))
	}
	return nil
}

// readLocks sets f.locks. If it fails, each statement waits for its lock, and then names it.
func (f *Facts) readLocks(ctx context.Context) {
	var tables []string
	for _, o := range f.outboxes {
		tables = append(tables, o.Table.Name)
	}
	f.locks, _ = pgsession.LastingLocks(ctx, f.sql, tables, false, f.config.Waits.Lock)
}
