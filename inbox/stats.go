package inbox

import (
	"sync/atomic"
	"time"
)

// Stats are numbers for a metrics library. Totals count since New, and only what this instance did.
type Stats struct {
	Active     bool          // false: standing by, unless there is a Problem
	Handled    uint64        // events that were applied
	Duplicates uint64        // events that had been applied before
	Stale      uint64        // events that were skipped: see Config.DiscardStale
	Failures   uint64        // failed attempts
	Missed     uint64        // messages that the stream dropped before they were read; with Config.Subjects an upper bound
	Parked     int64         // events that failed, and wait for the next attempt or an operator
	Waiting    int64         // events that wait behind parked ones
	Lag        uint64        // messages in the stream that are neither applied nor parked
	Delay      time.Duration // of the last event, from the producer's commit to the consumer's
	Stalled    int64         // handlers, or a start, that are still running after Config.Timeout; the log names them
	Partitions int           // how many this instance has: see Config.Partitions
	Contested  uint64        // times that an instance of this Name was seen being refused, because it reads another stream
	Problem    string        // why this instance can neither apply events nor take over at present, or "". The wording may change
}

// Stats returns the current numbers. While the instance stands by, Parked, Waiting and Lag are 0.
// With partitions, add them up over the instances: one reports Parked and Waiting for all, and each estimates its part of Lag.
func (c *Consumer) Stats() Stats {
	s := Stats{
		Active: c.stats.active.Load(), Handled: c.stats.handled.Load(), Duplicates: c.stats.duplicates.Load(), Stale: c.stats.stale.Load(),
		Failures: c.stats.failures.Load(), Missed: c.stats.missed.Load(), Delay: time.Duration(c.stats.delay.Load()),
		Stalled: c.stats.stalled.Load(), Partitions: int(c.stats.partitions.Load()), Contested: c.stats.contested.Load(),
		Problem: c.problem(),
	}
	if s.Active {
		s.Parked, s.Waiting, s.Lag = c.stats.parked.Load(), c.stats.waiting.Load(), c.stats.lag.Load()
	}
	return s
}

type stats struct {
	condition                                    atomic.Pointer[condition]
	active, disconnected                         atomic.Bool
	handled, duplicates, stale, failures, missed atomic.Uint64
	parked, waiting, delay, stalled, partitions  atomic.Int64
	readUntil, maxAge                            atomic.Int64
	lag, contested                               atomic.Uint64
}
