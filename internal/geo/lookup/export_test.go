package lookup

import "time"

// SetSilence sets how long a server may be silent before it is checked.
func (l *Lookup) SetSilence(d time.Duration) { l.silence = d }

// SetReplica sets how long to wait for a replica, and how long to avoid it after a failure.
func (l *Lookup) SetReplica(timeout, pause time.Duration) {
	l.replica.timeout, l.replica.pause = timeout, pause
}

// SetPlanLifetime sets how long a new session relies on a plan. With a negative lifetime, it plans before each look-up.
func (l *Lookup) SetPlanLifetime(d time.Duration) { l.planLifetime = d }
