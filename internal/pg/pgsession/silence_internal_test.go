package pgsession

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// unreachable returns a watch whose server answers no probe. Each probe calls onProbe first. The channel is closed when a wait is interrupted.
func unreachable(onProbe func()) (*silenceWatch, chan struct{}) {
	interrupted := make(chan struct{})
	w := &silenceWatch{interrupt: func() { close(interrupted) }}
	w.Silence = Silence{After: 10 * time.Second, ProbeTimeout: time.Second, Log: slog.New(slog.DiscardHandler)}
	w.Connect = func(context.Context) (*pgconn.PgConn, error) {
		onProbe()
		return nil, io.EOF
	}
	w.timer = time.AfterFunc(w.After, w.examine)
	return w, interrupted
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
			var w *silenceWatch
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
