package slot

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

const (
	statusInterval = 10 * time.Second
	// progressPause is the time between statuses that report progress, or that test whether the session was ended.
	progressPause = 100 * time.Millisecond
	writeTimeout  = 10 * time.Second
	silenceLimit  = 15 * time.Second
)

// expiredDeadline is a deadline that interrupts a read or write at once.
var expiredDeadline = time.Unix(1, 0)

// timers determines when Run must act although nothing arrives.
type timers struct {
	// interval is the time between regular statuses.
	interval time.Duration
	// limit is the longest silence of the server. A reply is requested after half of it.
	limit time.Duration
	// sent is the time of the last status.
	sent time.Time
	// paused is set while nothing is read because the handler is full. The server may have ended the
	// session, and given the slot to another. Only writes reveal that: the second write after it fails.
	paused bool
	// last is when the server was last heard, or when a pause in reading ended.
	last time.Time
	// asked is when a reply was requested. It is zero if none is outstanding.
	asked time.Time
	// samples counts how often the walsender was busy since that reply is overdue, last at sampled.
	samples int
	sampled time.Time
}

func (t *timers) start(now time.Time, walSenderTimeout time.Duration) {
	t.interval = statusInterval
	if walSenderTimeout > 0 {
		t.interval = min(statusInterval, walSenderTimeout/3)
	}
	t.heard(now)
}

// heard ends the server's silence.
func (t *timers) heard(now time.Time) {
	t.last = now
	t.asked = time.Time{}
	t.samples = 0
}

// nextSilenceCheck returns when the server's silence must be checked next.
func (t *timers) nextSilenceCheck() time.Time {
	if t.asked.IsZero() {
		return t.last.Add(t.limit / 2)
	}
	if t.samples > 0 {
		return t.sampled.Add(sampleEvery)
	}
	return t.asked.Add(t.limit / 2)
}

// signals carries requests from other goroutines to Run, which owns the socket.
type signals struct {
	// durable is the highest LSN that was passed to Confirm.
	durable atomic.Uint64
	// dirty is set if durable has advanced since the last status.
	dirty atomic.Bool
	// ping is set if a keepalive is to be requested.
	ping atomic.Bool
	// interrupted is set if the current or the next read must be interrupted.
	interrupted atomic.Bool
	// wake ends a pause.
	wake chan struct{}
	// armed is the read deadline in force, or zero if that is unknown. Only Run uses it.
	armed time.Time
}

// Confirm declares everything before lsn durable. Run reports it to the server within a fraction of a second. An LSN
// below an earlier one is ignored; one beyond the server's WAL ends Run with an error. Any goroutine may call it. Start must have succeeded
// before.
func (s *Stream) Confirm(lsn decoder.LSN) {
	for {
		old := s.durable.Load()
		if uint64(lsn) <= old {
			return
		}
		if s.durable.CompareAndSwap(old, uint64(lsn)) {
			break
		}
	}
	if !s.dirty.Swap(true) {
		s.interrupt()
	}
}

// RequestKeepalive makes Run ask the server how far it has sent the WAL: see Handler.Idle. Any goroutine may call it. Start must have
// succeeded before.
func (s *Stream) RequestKeepalive() {
	s.ping.Store(true)
	s.interrupt()
}

// Wake makes Run check again whether a full Handler accepts messages. Any goroutine may call it.
func (s *Stream) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// interrupt ends the wait or read in which Run may be. It sets the flag before the deadline, and arm
// checks the flag after setting its own deadline. So a read is either not started or interrupted.
func (s *Stream) interrupt() {
	s.Wake()
	s.interrupted.Store(true)
	_ = s.conn.SetReadDeadline(expiredDeadline)
}

// interruptWhenDone interrupts Run when ctx is done. The returned function cancels that, or waits
// until it has happened. No interrupt comes later, when Finish may be using the socket.
func (s *Stream) interruptWhenDone(ctx context.Context) (release func()) {
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		s.interrupt()
	})
	return func() {
		if !stop() {
			<-interrupted
		}
	}
}

// arm sets the deadline of the next read, and returns false if the read must not start because of an interrupt.
func (s *signals) arm(conn net.Conn, due time.Time) bool {
	if s.interrupted.Swap(false) {
		s.disarm()
		return false
	}
	if due.Equal(s.armed) {
		return true
	}
	_ = conn.SetReadDeadline(due)
	s.armed = due
	return !s.interrupted.Load()
}

func (s *signals) disarm() { s.armed = time.Time{} }

// wantsEarlyStatus reports whether the next status is due after progressPause. Either there is progress to report, or nothing is
// being read, so that only a write can show that the session has ended.
func (s *Stream) wantsEarlyStatus() bool { return s.dirty.Load() || s.clock.paused }

// due returns when tick must run next.
func (s *Stream) due() time.Time {
	t := s.clock.sent.Add(s.clock.interval)
	if s.wantsEarlyStatus() {
		t = s.clock.sent.Add(progressPause)
	}
	if w := s.clock.nextSilenceCheck(); w.Before(t) {
		return w
	}
	return t
}

// tick checks the server's silence and sends a status, if either is due. With a regular status it may shrink the read buffer, so no
// wire.Message may be in use.
func (s *Stream) tick(ctx context.Context, now time.Time) error {
	if err := s.tickSilence(ctx, now); err != nil {
		return err
	}
	if s.ping.Swap(false) {
		return s.status(now, true)
	}
	since := now.Sub(s.clock.sent)
	if since >= s.clock.interval {
		s.frames.Shrink()
		return s.status(now, false)
	}
	if s.wantsEarlyStatus() && since >= progressPause {
		return s.status(now, false)
	}
	return nil
}

// tickSilence requests a reply from a silent server. It returns ErrSilent if none comes in time,
// unless the walsender is busy decoding.
func (s *Stream) tickSilence(ctx context.Context, now time.Time) error {
	if now.Before(s.clock.nextSilenceCheck()) {
		return nil
	}
	if s.clock.asked.IsZero() {
		s.clock.asked = now
		return s.status(now, true)
	}
	if !s.busy(ctx) {
		return ErrSilent
	}
	s.clock.samples++
	if s.clock.samples == busySamples {
		s.log.Warn("walsender is still decoding and sends no data")
		s.clock.heard(now)
	} else {
		s.clock.sampled = now
	}
	return nil
}

// status sends a standby status update with the latest confirmed LSN. reply asks the server for a keepalive at once. Only the goroutine of
// Run and Finish may call it.
func (s *Stream) status(now time.Time, reply bool) error {
	// The flag is cleared before the LSN is read, so that a Confirm in between causes another status.
	s.dirty.Store(false)
	if lsn := decoder.LSN(s.durable.Load()); lsn != 0 {
		if _, err := s.pos.Confirm(lsn); err != nil {
			return err
		}
	}
	// What was only received is not reported as written. With synchronous_commit = remote_write, that could release a waiting commit.
	_, flush, apply := s.pos.Status()
	s.out = appendStatus(s.out[:0], flush, flush, apply, now, reply)
	_ = s.conn.SetWriteDeadline(now.Add(writeTimeout))
	if _, err := s.conn.Write(s.out); err != nil {
		return fmt.Errorf("send status: %w", err)
	}
	s.clock.sent = now
	s.statuses.Add(1)
	return nil
}

// Progress holds the LSNs that a session has reached.
type Progress struct {
	Received, Confirmed, WALEnd decoder.LSN
	// Statuses counts the status updates that were sent.
	Statuses uint64
}

// Progress returns the LSNs that the session has reached. Any goroutine may call it.
func (s *Stream) Progress() Progress {
	return Progress{
		Received: decoder.LSN(s.received.Load()), Confirmed: decoder.LSN(s.flushed.Load()),
		WALEnd: decoder.LSN(s.walEnd.Load()), Statuses: s.statuses.Load(),
	}
}

// shareProgress makes the current position visible to Progress.
func (s *Stream) shareProgress() {
	write, flush, _ := s.pos.Status()
	s.received.Store(uint64(write))
	s.flushed.Store(uint64(flush))
	s.walEnd.Store(uint64(s.pos.End()))
}
