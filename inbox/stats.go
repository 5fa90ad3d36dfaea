package inbox

import (
	"sync/atomic"
	"time"
)

// Stats are numbers for a metrics library. Totals count since New, and only what this instance did.
type Stats struct {
	// Active is false while the instance stands by, and may be false while there is a Problem.
	Active bool
	// Handled counts the events that were applied.
	Handled uint64
	// Duplicates counts the events that had been applied before.
	Duplicates uint64
	// Stale counts the events that were skipped: see Config.DiscardStale.
	Stale uint64
	// Failures counts the failed attempts.
	Failures uint64
	// Missed counts the messages that the stream dropped before they were read. With Config.Subjects it is an upper bound.
	Missed uint64
	// Parked is the number of events that failed, and wait for the next attempt or an operator.
	Parked int64
	// Waiting is the number of events that wait in the table without having failed: behind parked ones, or as the backlog of a slow aggregate.
	Waiting int64
	// Lag is the number of messages in the stream that are neither applied nor parked. While a consumer with several Subjects
	// catches up, it can include messages of other subjects that were stored meanwhile.
	Lag uint64
	// ParkedUnknown means that Parked and Waiting could not be read from PostgreSQL. They are then 0 or out of date.
	ParkedUnknown bool
	// LagUnknown means that Lag could not be read from NATS. It is then 0 or out of date.
	LagUnknown bool
	// Delay is the time of the last event from the producer's commit to the consumer's.
	Delay time.Duration
	// Stalled is the number of handlers, or starts, that are still running after Config.Timeout. The log names them.
	Stalled int64
	// Partitions is how many partitions this instance has: see Config.Partitions.
	Partitions int
	// Contested counts how often an instance of this Name was seen being refused, because it reads another stream.
	Contested uint64
	// Problem says why this instance can neither apply events nor take over at present, or is empty. The wording may change.
	Problem string
}

// Stats returns the current numbers. While the instance stands by, Parked, Waiting and Lag are 0.
// With partitions, add them up over the instances: one reports Parked and Waiting for all, and each estimates its part of Lag.
func (c *Consumer) Stats() Stats {
	s := Stats{
		Active:     c.stats.active.Load(),
		Handled:    c.stats.handled.Load(),
		Duplicates: c.stats.duplicates.Load(),
		Stale:      c.stats.stale.Load(),
		Failures:   c.stats.failures.Load(),
		Missed:     c.stats.missed.Load(),
		Delay:      time.Duration(c.stats.delay.Load()),
		Stalled:    c.stats.stalled.Load(),
		Partitions: int(c.stats.partitions.Load()),
		Contested:  c.stats.contested.Load(),
		Problem:    c.problem(),
	}
	if s.Active {
		s.Parked = c.stats.parked.Load()
		s.Waiting = c.stats.waiting.Load()
		s.Lag = c.stats.lag.Load()
		s.ParkedUnknown = !c.stats.parkedRead.Load()
		s.LagUnknown = !c.stats.lagRead.Load() || c.stats.disconnected.Load()
	} else if s.Problem != "" { // it does not know whether another instance is active
		s.ParkedUnknown = true
		s.LagUnknown = true
	}
	return s
}

type stats struct {
	condition                                    atomic.Pointer[condition]
	active, disconnected                         atomic.Bool
	parkedRead, lagRead                          atomic.Bool
	handled, duplicates, stale, failures, missed atomic.Uint64
	parked, waiting, delay, stalled, partitions  atomic.Int64
	readUntil, maxAge, oldestWaiting             atomic.Int64
	lag, contested                               atomic.Uint64
}
