// Package samestream tells a stream that was created again from one whose creation time has only changed.
//
// nats-server 2.11 holds the time of its own start in place of a stream's creation time, and writes that to disk when the stream is edited.
// After the next restart it reports that time. The servers of a cluster may also differ a little.
package samestream

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Stream is what NATS reports of a stream now. Its times are by the clock of NATS.
type Stream struct {
	Created time.Time
	// FirstAt and LastAt are when its first and its last message were stored. LastAt outlasts the message.
	FirstAt, LastAt time.Time
	// Last is its last sequence.
	Last uint64
}

// Of returns the Stream of an answer.
func Of(info *jetstream.StreamInfo) Stream {
	return Stream{Created: info.Created, FirstAt: info.State.FirstTime, LastAt: info.State.LastTime, Last: info.State.LastSeq}
}

// Began returns the earliest time at which the stream is known to have existed.
func (s Stream) Began() time.Time {
	began := s.Created
	for _, at := range []time.Time{s.FirstAt, s.LastAt} {
		if at.Unix() > 0 && at.Before(began) { // without a message, NATS reports the year 1 or 1970
			began = at
		}
	}
	return began
}

// Continues reports whether s is an earlier stream of its name, although that had another creation time. The earlier one had reached the
// sequence seq, and still existed at the time seen, which may be zero.
//
// A stream that was created again is younger than seen, and has no message that is older than itself. One that was restored from a backup may
// pass, as if it had kept its creation time. So the caller must still compare the message at seq, if there is one.
func (s Stream) Continues(seq uint64, seen time.Time) bool {
	return s.Last >= seq && (s.Created.Before(seen) || s.Began().Before(s.Created))
}

// HasPosition reports whether the position of an inbox was taken in s. An inbox stores the stream's creation time in RFC 3339, a sequence, and
// when the message there was stored, in ns since 1970 or 0. As after Continues, the caller must still compare that message.
func (s Stream) HasPosition(created string, seq uint64, stored int64) bool {
	before, err := time.Parse(time.RFC3339Nano, created)
	if err != nil || s.Created.Before(before) { // an older stream belongs to another NATS
		return false
	}
	return s.Created.Equal(before) || s.Continues(seq, time.Unix(0, stored))
}
