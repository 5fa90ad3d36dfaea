package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

func TestCancellationCauseReplacesTheErrorsItCaused(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	if err := whyEnded(ctx, io.EOF); !errors.Is(err, io.EOF) {
		t.Errorf("before the cancellation: %v", err)
	}
	cancel(errorpolicy.ErrShutdown)
	if err := whyEnded(ctx, fmt.Errorf("query: %w", context.Canceled)); !errors.Is(err, errorpolicy.ErrShutdown) {
		t.Errorf("got %v", err)
	}
	if err := whyEnded(ctx, io.EOF); !errors.Is(err, io.EOF) {
		t.Errorf("an unrelated error became %v", err)
	}
	if err := whyEnded(ctx, nil); err != nil {
		t.Errorf("no error became %v", err)
	}
}
