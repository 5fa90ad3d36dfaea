package testkit

import (
	"context"
	"fmt"
	"math"
	"os"
	"runtime"
	"testing"
	"time"
)

// slowdown returns by what factor work takes longer now than on an idle machine. Each process gets only a share of a core while more
// of them run than there are cores. Without /proc, it is 1.
func slowdown() float64 {
	text, _ := os.ReadFile("/proc/loadavg")
	return slowdownAt(string(text), runtime.NumCPU())
}

// slowdownAt reads the text of /proc/loadavg. The average lags by a minute, so the threads that can run at this moment count too.
func slowdownAt(loadavg string, cores int) float64 {
	const most = 6
	var average, older float64
	var runnable int
	_, _ = fmt.Sscanf(loadavg, "%f %f %f %d/", &average, &older, &older, &runnable)
	return min(max(average, float64(runnable), float64(cores))/float64(cores), most)
}

// Patience returns how long to wait, at the present load, for what takes at most timeout on an idle machine. It is for a timeout that
// has to be known in advance, such as that of a context.
func Patience(timeout time.Duration) time.Duration {
	return time.Duration(float64(timeout) * slowdown())
}

// Deadline ends a wait in which nothing moves. Its clock runs slower whenever the machine is loaded.
type Deadline struct {
	timeout time.Duration
	least   int           // the least work that was left so far
	still   time.Duration // for how long that has not fallen
	checked time.Time
}

// NewDeadline returns a deadline that allows for a standstill of timeout on an idle machine.
func NewDeadline(timeout time.Duration) *Deadline {
	return &Deadline{timeout: timeout, least: math.MaxInt, checked: time.Now()}
}

// Passed reports whether the work that is left, in any unit, has not fallen to a new low within the timeout. A wait without such a
// measure passes a constant.
func (d *Deadline) Passed(left int) bool {
	now := time.Now()
	d.still += time.Duration(float64(now.Sub(d.checked)) / slowdown())
	d.checked = now
	if left < d.least {
		d.least, d.still = left, 0
	}
	return d.still > d.timeout
}

// Drained waits until left returns 0 or less, however long that takes. It returns false if a Deadline of timeout passes before.
func Drained(timeout time.Duration, left func() int) bool {
	deadline := NewDeadline(timeout)
	for pause := pollInterval; ; pause = min(pause*5/4, longestPoll) {
		n := left()
		if n <= 0 {
			return true
		}
		if deadline.Passed(n) {
			return false
		}
		<-time.After(pause)
	}
}

// Drain is Drained for a test, which fails with the message after a standstill.
func Drain(t testing.TB, timeout time.Duration, left func() int, format string, args ...any) {
	t.Helper()
	var n int
	if !Drained(timeout, func() int { n = left(); return n }) {
		t.Fatalf("no progress for %v, with %d left: %s", timeout, n, fmt.Sprintf(format, args...))
	}
}

// Eventually waits until condition returns true. The test fails with the message if a Deadline of timeout passes before. To wait for an
// amount of work, use Drain.
func Eventually(t testing.TB, timeout time.Duration, condition func() bool, format string, args ...any) {
	t.Helper()
	left := func() int {
		if condition() {
			return 0
		}
		return 1
	}
	if !Drained(timeout, left) {
		t.Fatalf("not within %v: %s", timeout, fmt.Sprintf(format, args...))
	}
}

// WithGrace returns a context that ends some seconds after ctx. It is for a commit: the server may complete one that its client has given up,
// after the test has counted the rows. The limit is for a server that a fault keeps from answering.
func WithGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(Patience(5*time.Second), cancel) })
	return later, func() {
		stop()
		cancel()
	}
}
