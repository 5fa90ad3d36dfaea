package inbox

import "time"

// UseShortIntervals shortens the intervals of a consumer's background work, and lets it hold only 100 events in memory.
func (c *Consumer) UseShortIntervals() *Consumer {
	c.tuning = tuning{
		beat: 50 * time.Millisecond, expiry: time.Second, standby: 20 * time.Millisecond, notice: 500 * time.Millisecond, grace: 3 * time.Second,
		watch: 50 * time.Millisecond, clean: 50 * time.Millisecond, pause: 20 * time.Millisecond, silence: time.Second,
		maxBlocking: 100 * time.Millisecond, events: 100, leastKeep: c.leastKeep,
	}
	return c
}

// SetExpiry sets how long a lease lasts that is not renewed.
func (c *Consumer) SetExpiry(after time.Duration) { c.expiry = after }

// SetSaveInterval sets how often a consumer saves its position and renews its lease.
func (c *Consumer) SetSaveInterval(interval time.Duration) { c.beat = interval }

// SetGrace sets how long a holder with other subjects has to return.
func (c *Consumer) SetGrace(d time.Duration) { c.grace = d }

// SetLeastKeep sets how long ids are kept at least if the stream has no max_age.
func (c *Consumer) SetLeastKeep(d time.Duration) { c.leastKeep = d }
