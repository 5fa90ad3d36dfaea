package demo

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
)

// ledger records when each outbox row was committed and when its message arrived. The keys are "<table>/<outbox id>".
type ledger struct {
	mu         sync.Mutex
	committed  map[string]time.Time
	arrived    map[string]time.Time
	rolledBack int
}

func newLedger() *ledger {
	return &ledger{committed: make(map[string]time.Time), arrived: make(map[string]time.Time)}
}

// commit records when the COMMIT of the rows' transaction returned.
func (l *ledger) commit(rows []string, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, row := range rows {
		l.committed[row] = at
	}
}

// rollBack records rows that were inserted and rolled back. They must never arrive.
func (l *ledger) rollBack(rows []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rolledBack += len(rows)
}

// arrive records the first arrival of a row's message.
func (l *ledger) arrive(row string, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, again := l.arrived[row]; !again {
		l.arrived[row] = at
	}
}

// receive records the arrival of a message, if it is that of a row.
func (l *ledger) receive(m jetstream.Msg, at time.Time) {
	if id, ok := event.ParseMsgID(m.Headers().Get(event.HeaderMsgID)); ok {
		l.arrive(id.Table+"/"+event.KeyID(id.Key), at)
	}
}

func (l *ledger) hasArrived(row string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, ok := l.arrived[row]
	return ok
}

// waiting returns the committed rows that have not arrived.
func (l *ledger) waiting() (rows []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for row := range l.committed {
		if _, ok := l.arrived[row]; !ok {
			rows = append(rows, row)
		}
	}
	return rows
}

// counts returns how many rows were committed, how many of these have arrived, and how many were rolled back. The rows of other
// applications do not count.
func (l *ledger) counts() (committed, arrived, rolledBack int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for row := range l.committed {
		if _, ok := l.arrived[row]; ok {
			arrived++
		}
	}
	return len(l.committed), arrived, l.rolledBack
}

// latency returns percentiles of the time from commit to arrival, for shares between 0 and 1. A message can arrive
// before its COMMIT returns to the writer; its latency then counts as 0.
func (l *ledger) latency(shares ...float64) []time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	var all []time.Duration
	for row, at := range l.committed {
		if arrived, ok := l.arrived[row]; ok {
			all = append(all, max(0, arrived.Sub(at)))
		}
	}
	slices.Sort(all)
	values := make([]time.Duration, len(shares))
	for i, share := range shares {
		if len(all) > 0 {
			values[i] = all[max(0, int(math.Ceil(share*float64(len(all))))-1)]
		}
	}
	return values
}
