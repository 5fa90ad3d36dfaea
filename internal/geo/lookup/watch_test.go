package lookup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnswerDuringACheckKeepsTheConnection(t *testing.T) {
	w, checks := &watch{silence: time.Millisecond}, 0
	w.server.login = func(context.Context, string, func(string) error) error {
		checks++
		if checks == 1 {
			w.heard.Add(1)
		}
		return io.EOF
	}
	ctx, stop := w.during(t.Context(), slog.New(slog.DiscardHandler))
	<-ctx.Done()
	stop()
	if checks != 2 || !errors.Is(context.Cause(ctx), errSilent) {
		t.Errorf("check %d has ended the statement: %v", checks, context.Cause(ctx))
	}
}

func TestWorkOnARowIsNoSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &watch{silence: silence}
		w.server.login = func(context.Context, string, func(string) error) error { return io.EOF }
		ctx, stop := w.during(t.Context(), slog.New(slog.DiscardHandler))
		defer stop()

		w.pause()
		select {
		case <-ctx.Done():
			t.Fatalf("the statement has ended during the work: %v", context.Cause(ctx))
		case <-time.After(silence * 5 / 2):
		}

		w.resume()
		resumed := time.Now()
		<-ctx.Done()
		if waited := time.Since(resumed); waited != silence {
			t.Errorf("the statement is canceled after %s of silence, want %s", waited, silence)
		}
	})
}
