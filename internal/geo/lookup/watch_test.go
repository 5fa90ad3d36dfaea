package lookup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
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
