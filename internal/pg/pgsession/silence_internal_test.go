package pgsession

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// interruptible is a socket that closes its channel when it gets a deadline.
type interruptible struct {
	net.Conn
	interrupted chan struct{}
}

func (s interruptible) SetDeadline(time.Time) error {
	close(s.interrupted)
	return nil
}

// unreachable returns a watch whose server answers no probe. Each probe calls onProbe first. The channel is closed when a wait is interrupted.
func unreachable(onProbe func()) (*watch, chan struct{}) {
	socket := interruptible{interrupted: make(chan struct{})}
	w := &watch{Silence: Silence{After: 10 * time.Second, ProbeTimeout: time.Second, Log: slog.New(slog.DiscardHandler)}}
	w.begin(socket, func(context.Context) finding {
		onProbe()
		return finding{activity: notWorking}
	})
	return w, socket.interrupted
}

func TestTheEarlyProbesOfAnImpatientWatchDoNotCallAnAnswerLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, interrupted := unreachable(func() {})
		w.Impatient = true
		began := time.Now()
		w.beginWait()
		<-interrupted
		if waited := time.Since(began); waited <= w.After || waited > w.After+longestPause+w.After/10 {
			t.Errorf("the wait is interrupted after %s, want soon after %s", waited, w.After)
		}
	})
}

func TestAProbeThatOutlastsItsWaitDoesNotLeaveTheNextOneUnwatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w *watch
		w, interrupted := unreachable(sync.OnceFunc(func() {
			_ = w.endWait(nil)
			w.beginWait()
			<-time.After(2 * w.After)
		}))
		w.beginWait()
		<-interrupted
	})
}

func TestWorkBetweenTwoReadsIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probes := 0
		w, interrupted := unreachable(func() { probes++ })
		<-time.After(w.After * 5 / 2)
		if probes != 0 {
			t.Fatalf("the server was asked %d times, although the client did not wait", probes)
		}

		began := time.Now()
		w.beginWait()
		<-interrupted
		if waited, want := time.Since(began), w.After+w.After/10; waited != want || probes != 2 {
			t.Errorf("the wait is interrupted after %s and %d probes, want %s and 2", waited, probes, want)
		}
		if err := w.endWait(io.ErrNoProgress); !errors.Is(err, ErrUnanswered) {
			t.Errorf("got %v, want ErrUnanswered", err)
		}
	})
}

func TestAnAnswerDuringAProbeKeepsTheConnection(t *testing.T) {
	for _, during := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			var w *watch
			probes := 0
			w, interrupted := unreachable(func() {
				if probes++; probes == during {
					_ = w.endWait(nil)
					w.beginWait()
				}
			})
			w.beginWait()
			<-interrupted
			if probes != during+2 {
				t.Errorf("probe %d has ended the next wait, want probe %d", probes, during+2)
			}
		})
	}
}
