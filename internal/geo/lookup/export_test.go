package lookup

import "time"

// SetSilence sets how long a server may be silent before it is checked.
func (l *Lookup) SetSilence(d time.Duration) { l.silence = d }

// SetReplica sets how long to wait for a replica, and how long to avoid it after a failure.
func (l *Lookup) SetReplica(patience, pause time.Duration) {
	l.replica.patience, l.replica.pause = patience, pause
}
