package pgsession

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// ErrUnanswered ends a statement whose answer will not come. It is transient, because a new connection may work.
var ErrUnanswered = fmt.Errorf("PostgreSQL does not answer, and is not working on the statement: %w", os.ErrDeadlineExceeded)

// Silence tells a slow statement from a dead connection. Neither TCP nor the server may notice a dead one, because a proxy can keep
// both of its sides open. A deadline cannot tell them apart either, because a statement may rightly scan a table for minutes.
//
// So when nothing has arrived for a while, a brief second connection asks the server whether it is working on the statement.
// If it is not, the statement fails with ErrUnanswered. If the server cannot tell, the statement goes on waiting.
type Silence struct {
	// After is how long nothing may arrive before the server is asked, and the interval of further questions.
	After time.Duration
	// ProbeTimeout limits each question, with its login.
	ProbeTimeout time.Duration
	// Connect opens the second connection, with the same role and application_name. It must send no statement: a full pooler would
	// let that wait, and so look like a server that is gone.
	Connect func(context.Context) (*pgconn.PgConn, error)
	Log     *slog.Logger
	// Unknown is called with the reason whenever the server cannot tell, and with "" when that has ended. It may be nil.
	Unknown func(why string)
	// Locked is called with the lock and its holder whenever the statement waits for one, and with "" when that has ended. It may be nil.
	Locked func(lock string)
}

// Watch applies s to the one connection that will be opened with config. Call it after all other changes of config.
// That connection must not wait for notifications, which would look like a lost answer.
func (s Silence) Watch(config *pgconn.Config) {
	w := &silenceWatch{Silence: s}
	build, setUp := config.BuildFrontend, config.AfterConnect
	config.BuildFrontend = func(from io.Reader, to io.Writer) *pgproto3.Frontend {
		socket := &watchedSocket{watch: w, from: from, to: to}
		return build(socket, socket)
	}
	config.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		w.begin(pg) // until now, the connect timeout has applied
		if setUp == nil {
			return nil
		}
		return setUp(ctx, pg)
	}
}

// watchedSocket shows each read and write to its watch. Time between them is the client's own, and is no silence.
type watchedSocket struct {
	watch *silenceWatch
	from  io.Reader
	to    io.Writer
}

func (s *watchedSocket) Read(into []byte) (int, error) {
	s.watch.beginWait()
	n, err := s.from.Read(into)
	return n, s.watch.endWait(err)
}

func (s *watchedSocket) Write(request []byte) (int, error) {
	s.watch.beginWait()
	n, err := s.to.Write(request)
	return n, s.watch.endWait(err)
}

// silenceWatch is the state of Silence for one connection.
type silenceWatch struct {
	Silence
	pid       uint32
	interrupt func()

	mu sync.Mutex
	// timer calls examine. It is nil during the login.
	timer *time.Timer
	// wait describes the present read or write. It is the zero value between them.
	wait wait
	// stopProbe cancels the question that is under way, if there is one.
	stopProbe  context.CancelFunc
	unanswered bool
}

// wait is what is known about one read or write that has not ended.
type wait struct {
	since time.Time
	// last is the result of the latest question about it.
	last activity
	// lock is what Locked was last called with.
	lock string
}

func (w *silenceWatch) begin(pg *pgconn.PgConn) {
	socket := pg.Conn()
	w.pid = pg.PID()
	w.interrupt = func() { _ = socket.SetDeadline(time.Now()) } // it fails only if the socket is closed

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.After, w.examine)
}

func (w *silenceWatch) beginWait() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.wait = wait{since: time.Now()}
		w.timer.Reset(w.After)
	}
}

// endWait returns err, or ErrUnanswered if the watch has interrupted the wait.
func (w *silenceWatch) endWait(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return err
	}

	w.timer.Stop()
	if w.stopProbe != nil {
		w.stopProbe()
		w.stopProbe = nil
	}
	if w.wait.last == unknown {
		w.report("")
	}
	w.showLock("")
	w.wait = wait{}

	if w.unanswered && err != nil {
		return ErrUnanswered
	}
	return err
}

// examine asks the server about a wait that has lasted long. The result counts only if that wait has still not ended.
func (w *silenceWatch) examine() {
	ctx, cancel := context.WithTimeout(context.Background(), w.ProbeTimeout)
	defer cancel()

	w.mu.Lock()
	since := w.wait.since
	isLong := !since.IsZero() && time.Since(since) >= w.After // the timer may have fired for an earlier wait
	if isLong {
		w.stopProbe = cancel
	}
	w.mu.Unlock()
	if !isLong {
		return
	}

	found, why := askActivity(ctx, w.Connect, w.pid)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wait.since.Equal(since) {
		w.act(found, why)
	}
}

// act ends the wait or lets it go on. The caller holds w.mu.
func (w *silenceWatch) act(found activity, why string) {
	before := w.wait.last
	w.wait.last = found
	if before == unknown && found != unknown {
		w.report("")
	}

	if found == working {
		w.showLock(why)
	} else {
		w.showLock("")
	}

	switch {
	case found == working:
		w.Log.Debug("no data received yet; the server is still executing the statement")
		w.timer.Reset(w.After)
	case found == unknown:
		if before != unknown {
			w.Log.Warn("no answer from PostgreSQL yet; cannot tell whether it is working on the statement", "reason", why)
		}
		w.report(why)
		w.timer.Reset(w.After)
	case before != notWorking: // the statement may have ended just now, and its answer be on the way
		w.timer.Reset(w.After / 10)
	default:
		w.unanswered = true
		w.interrupt()
	}
}

func (w *silenceWatch) report(why string) {
	if w.Unknown != nil {
		w.Unknown(why)
	}
}

// showLock passes on the lock for which the statement waits, or "", if that has changed. The caller holds w.mu.
func (w *silenceWatch) showLock(lock string) {
	if w.Locked == nil || lock == w.wait.lock {
		return
	}
	if w.wait.lock == "" {
		w.Log.Warn("waiting for a lock", "lock", lock, "hint", UnlockAdvice)
	}
	w.wait.lock = lock
	w.Locked(lock)
}

type silenceKey struct{}

// WatchSilence returns a context in which package slot applies a Silence to each connection that it opens. unknown becomes its Unknown.
// The wish travels in the context, so that it does not become public API.
func WatchSilence(ctx context.Context, unknown func(why string)) context.Context {
	return context.WithValue(ctx, silenceKey{}, &Silence{After: 10 * time.Second, ProbeTimeout: 10 * time.Second, Unknown: unknown})
}

// NameLocks returns a context whose Silence also has locked as its Locked. It changes nothing unless WatchSilence applies.
func NameLocks(ctx context.Context, locked func(lock string)) context.Context {
	s, wanted := WantedSilence(ctx)
	if !wanted {
		return ctx
	}
	s.Locked = locked
	return context.WithValue(ctx, silenceKey{}, &s)
}

// IgnoreSilence returns a context in which WatchSilence no longer applies.
func IgnoreSilence(ctx context.Context) context.Context {
	return context.WithValue(ctx, silenceKey{}, (*Silence)(nil))
}

// WantedSilence returns the Silence that ctx asks for, if it does. The caller sets Connect and Log.
func WantedSilence(ctx context.Context) (s Silence, wanted bool) {
	if asked, _ := ctx.Value(silenceKey{}).(*Silence); asked != nil {
		return *asked, true
	}
	return Silence{}, false
}
