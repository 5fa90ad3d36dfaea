package publish

import "time"

// recentMessage is the oldest acknowledged message of a stream that no fingerprint covers yet.
//
// A purge that removes it usually removes the fingerprint's message too. But a new stream has no such message, and in a
// quiet one it has expired. The mark is no substitute, because its message may have been stored after the purge.
//
// Only the running process knows this message. If it is killed, or loses NATS, between a purge and its next check, the purged
// messages may be taken for expired.
type recentMessage struct {
	Mark
	sent time.Time
}

// Acknowledged notes that the stream has stored a new message, which was first sent at a time of the local clock. A
// [Verifier] of this Stream then notices if the message is purged before its next check. It is safe for concurrent use.
func (s *Stream) Acknowledged(m Mark, sent time.Time) {
	if m.Seq == 0 || s.recent == nil { // a Stream that no Conn has opened cannot be verified
		return
	}
	for {
		oldest := s.recent.Load()
		if oldest != nil && oldest.Seq <= m.Seq {
			return
		}
		if s.recent.CompareAndSwap(oldest, &recentMessage{m, sent}) {
			return
		}
	}
}

// ForgetAcknowledged undoes Acknowledged for the messages up to a stream sequence, as after their loss was accepted. It is
// safe for concurrent use.
func (s *Stream) ForgetAcknowledged(upTo uint64) {
	if s.recent == nil {
		return
	}
	if recent := s.recent.Load(); recent != nil && recent.Seq <= upTo {
		s.recent.CompareAndSwap(recent, nil)
	}
}

// checkRecent returns an error if the stream's recent message was purged. That message then becomes the fingerprint, so a
// process that starts from the fingerprint finds the purge too.
func (v *Verifier) checkRecent(info *streamInfo, m Mark) error {
	recent := v.stream.recent.Load()
	if recent == nil || recent.Seq > m.Seq { // info may be older than the message
		return nil
	}
	if !v.fingerprint.isOf(info) || info.state.Last < m.Seq { // compare names these losses
		return nil
	}

	seen := v.fingerprint
	seen.Seq, seen.MsgID = recent.Seq, recent.MsgID
	seen.StoredAt = recent.sent
	if !info.now.IsZero() {
		seen.StoredAt = info.now.Add(-time.Since(recent.sent))
	}
	if seen.First > recent.Seq { // a check with an older mark took it for another writer's message
		seen.First, seen.FirstAt = recent.Seq, seen.StoredAt
	}
	if seen.isPurged(info, m) {
		v.fingerprint = seen
		return v.purged(info, m, recent.Seq)
	}

	if info.state.First > recent.Seq { // a limit has removed it
		v.stream.ForgetAcknowledged(recent.Seq)
	}
	return nil
}
