package pgsession

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// With Silence.Impatient, the first probe comes before the shortest lock_timeout that a command sets. Later ones become rare.
const (
	shortestPause = 200 * time.Millisecond
	longestPause  = 3 * time.Second
)

// watchedSocket shows each read and write to its watch. Time between them is the client's own, and is no silence.
type watchedSocket struct {
	watch *watch
	from  io.Reader
	to    io.Writer
	// reads counts the reads that have returned something.
	reads *atomic.Uint64
}

func (s *watchedSocket) Read(into []byte) (int, error) {
	s.watch.beginWait()
	n, err := s.from.Read(into)
	if n > 0 {
		s.reads.Add(1)
	}
	return n, s.watch.endWait(err)
}

func (s *watchedSocket) Write(request []byte) (int, error) {
	s.watch.beginWait()
	n, err := s.to.Write(request)
	return n, s.watch.endWait(err)
}

// watch is the state of Silence for one connection. It decides when to probe, and what follows from the result.
type watch struct {
	Silence
	socket net.Conn
	ask    func(context.Context) finding
	// lastLock is the lock that the latest probe has found. It outlasts the wait, until nameLocks sees the end of the statement.
	lastLock atomic.Pointer[string]

	mu sync.Mutex
	// timer calls examine. It is nil during the login.
	timer *time.Timer
	// wait describes the present read or write. It is the zero value between them.
	wait wait
	// probing is set while a probe is under way. A connection has one at most.
	probing bool
	// verdict is the error with which the watch has interrupted a wait.
	verdict error
}

// wait is what is known about one read or write that has not ended.
type wait struct {
	since time.Time
	// last is the result of the latest probe that counted.
	last activity
	// lock is what Locked was last called with.
	lock string
}

// begin starts the watch, after the login.
func (w *watch) begin(socket net.Conn, ask func(context.Context) finding) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.socket, w.ask = socket, ask
	w.timer = time.AfterFunc(w.pause(0), w.examine)
}

// pause returns the time until the next probe of a wait that has lasted for waited.
func (w *watch) pause(waited time.Duration) time.Duration {
	if w.Impatient {
		return min(max(waited, shortestPause), longestPause)
	}
	return w.After
}

func (w *watch) beginWait() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.wait = wait{since: time.Now()}
		w.timer.Reset(w.pause(0))
	}
}

// endWait returns err, or the verdict if the watch has interrupted the wait.
func (w *watch) endWait(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return err
	}

	w.timer.Stop()
	if w.wait.last == unknown {
		w.report("")
	}
	w.showLock("")
	w.wait = wait{}

	if w.verdict != nil && err != nil {
		return w.verdict
	}
	return err
}

// examine probes the server about a wait that has lasted long. The result counts only if that wait has still not ended.
func (w *watch) examine() {
	w.mu.Lock()
	defer w.mu.Unlock()
	since := w.wait.since
	isLong := !since.IsZero() && time.Since(since) >= w.pause(0) // the timer may have fired for an earlier wait
	if !isLong || w.probing {
		return
	}

	w.probing = true
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), w.ProbeTimeout)
	found := w.ask(ctx)
	cancel()
	w.mu.Lock()
	w.probing = false

	if w.wait.since.Equal(since) {
		w.act(found)
	} else if !w.wait.since.IsZero() { // the timer of this later wait may have fired during the probe
		w.timer.Reset(w.pause(0))
	}
}

// act ends the wait or lets it go on. The caller holds w.mu.
func (w *watch) act(found finding) {
	waited := time.Since(w.wait.since)
	pause := w.pause(waited)
	w.lastLock.Store(&found.lock)
	if w.Impatient && found.timedOut {
		w.interrupt(fmt.Errorf("wait for PostgreSQL at %s, which does not answer a new connection either: %w", w.socket.RemoteAddr(), os.ErrDeadlineExceeded))
		return
	}
	if w.After == 0 || waited < w.After { // the statement or its answer may still be on a slow way
		w.timer.Reset(pause)
		return
	}

	before := w.wait.last
	w.wait.last = found.activity
	if before == unknown && found.activity != unknown {
		w.report("")
	}
	w.showLock(found.lock)

	switch {
	case found.activity == working:
		w.Log.Debug("no data received yet; the server is still executing the statement")
		w.timer.Reset(pause)
	case found.activity == unknown:
		if before != unknown {
			w.Log.Warn("no answer from PostgreSQL yet; cannot tell whether it is working on the statement", "reason", found.why)
		}
		w.report(found.why)
		w.timer.Reset(pause)
	case before != notWorking: // the statement may have ended just now, and its answer be on the way
		w.timer.Reset(w.After / 10)
	default:
		w.interrupt(ErrUnanswered)
	}
}

// interrupt lets the present read or write fail with verdict. The caller holds w.mu.
func (w *watch) interrupt(verdict error) {
	w.verdict = verdict
	_ = w.socket.SetDeadline(time.Now()) // it fails only if the socket is closed
}

func (w *watch) report(why string) {
	if w.Unknown != nil {
		w.Unknown(why)
	}
}

// showLock passes on the lock for which the statement waits, or "", if that has changed. The caller holds w.mu.
func (w *watch) showLock(lock string) {
	if w.Locked == nil || lock == w.wait.lock {
		return
	}
	if w.wait.lock == "" {
		w.Log.Warn("waiting for a lock", "lock", lock, "hint", UnlockAdvice)
	}
	w.wait.lock = lock
	w.Locked(lock)
}
