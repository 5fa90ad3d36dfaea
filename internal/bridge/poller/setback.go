package poller

import (
	"errors"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// retryFirst and retryMost bound the pause between two tries at an outbox that is set back. The pause grows, because each
// try at a locked table holds the worker up for the whole lock_timeout.
const (
	retryFirst = 250 * time.Millisecond
	retryMost  = 5 * time.Second
)

// setback describes an outbox that is left out of the polling for now, because its table is locked or has failed. Such an
// outbox is called set back. The other outboxes go on. Only the first worker tries it again: see retrySetbacks.
type setback struct {
	why     string
	retryAt time.Time
	// pause is how long the outbox will wait after its next failed try. It doubles with each try, up to retryMost.
	pause time.Duration

	// locked is set if another database session has locked the table: a try has timed out, or pg_locks has shown the lock.
	// lockSeen is set in the latter case. pg_locks then also shows when the lock is gone.
	locked, lockSeen bool
	// failed is set if the last try has ended in an error, but not for a lock or an altered table. Those two usually pass without an
	// operator. If all outboxes have failed, the session ends: see stop.
	failed bool
	// reopens is set if the table must be described and checked again before its next batch.
	reopens bool
	// final is set if the outbox stays stopped until the process ends: see contain.
	final bool
}

// setbacks holds the outboxes that are locked or have failed, and reports them. It is safe for concurrent use.
type setbacks struct {
	health *health.Health
	log    *slog.Logger

	mu      sync.Mutex
	byTable map[string]setback
}

// of returns the setback of a table, if it has one.
func (s *setbacks) of(t *table) (_ setback, has bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, has := s.byTable[t.Table.Name]
	return b, has
}

func (s *setbacks) has(t *table) bool {
	_, has := s.of(t)
	return has
}

// finals returns the setbacks that are final, by the names of their tables.
func (s *setbacks) finals() map[string]setback {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := maps.Clone(s.byTable)
	maps.DeleteFunc(all, func(_ string, b setback) bool { return !b.final })
	return all
}

// countFailed returns how many outboxes have failed. Those that are only locked, or were altered, do not count.
func (s *setbacks) countFailed() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.byTable {
		if b.failed {
			n++
		}
	}
	return n
}

// lock sets a table back because another database session has locked it. seen means that pg_locks shows the lock, and so will also show
// when it is gone. tried means that a statement on this table has just timed out. Only that prolongs the pause of a table that is already
// set back.
func (s *setbacks) lock(name string, seen, tried bool) {
	s.lockFor(name, "rows of "+name+" are not published while another session locks the table", seen, tried)
}

// lockFeatures is lock for an outbox whose look-up of geometries has ended with a lock timeout.
func (s *setbacks) lockFeatures(name string, timeout error) {
	s.lockFor(name, "rows of "+name+" are not published: "+timeout.Error(), false, true)
}

func (s *setbacks) lockFor(name, why string, seen, tried bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, has := s.byTable[name]
	if b.final {
		return
	}
	if tried || !has {
		b.pause = max(b.pause, retryFirst)
		b.postpone()
	}
	b.why = why
	b.locked, b.lockSeen = true, seen
	b.failed = false
	s.byTable[name] = b
	showLock(s.health, name, b.why)
}

// fail sets an outbox back because of an error, and reports that to the log and to health. With final, this process does not try it
// again. Otherwise the first try follows at once, because after most migrations the table only has to be described again. Later
// tries wait longer and longer.
func (s *setbacks) fail(name string, err error, final bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTable[name].final { // the first reason is the one that asks for a restart
		return
	}
	hint := fitness.Hint(err)
	if final {
		hint = strings.TrimSuffix(hint, ";") + "; then restart the bridge"
	}
	b, why := s.byTable[name], "rows of "+name+" are not published: "+err.Error()+"; "+hint
	hasChanged := errors.Is(err, errorpolicy.ErrOutboxChanged)
	switch {
	case why == b.why:
	case hasChanged:
		s.log.Info("outbox has changed; reading it again", "table", name, "reason", err)
	default:
		s.log.Error("outbox is stopped", "table", name, "reason", err, "hint", hint)
	}

	b.postpone()
	b.why = why
	b.locked, b.lockSeen = false, false
	b.failed = !hasChanged
	b.reopens = true
	b.final = final
	s.byTable[name] = b
	showLock(s.health, name, "")
	s.health.Degrade(health.ProblemOutbox+" "+name, why)
}

// end ends the setback of a table, so that all workers poll it again, unless the setback is final. It clears the table's reports in
// health, also those that an earlier session has left.
func (s *setbacks) end(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTable[name].final { // it is from an earlier session, or another worker has met a final error while this try ran
		return
	}
	if s.byTable[name].reopens {
		s.log.Info("outbox is polled again", "table", name)
	}
	delete(s.byTable, name)
	showLock(s.health, name, "")
	s.health.Degrade(health.ProblemOutbox+" "+name, "")
}

// rest lets an outbox that is set back wait for at least a time until its next try.
func (s *setbacks) rest(name string, lasts time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b, has := s.byTable[name]; has && time.Until(b.retryAt) < lasts {
		b.retryAt = time.Now().Add(lasts)
		s.byTable[name] = b
	}
}

func (b *setback) postpone() {
	b.retryAt = time.Now().Add(b.pause)
	b.pause = min(max(2*b.pause, retryFirst), retryMost)
}

// showLock reports to health that a table is locked, and why. An empty reason ends the report.
func showLock(h *health.Health, name, why string) { h.Degrade(health.ProblemLock+" on "+name, why) }
