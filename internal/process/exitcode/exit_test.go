package exitcode_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestOutermostCodeAndHintWin(t *testing.T) {
	cause := errors.New("slot is gone")
	inner := &exitcode.Error{Code: exitcode.SlotLost, Err: cause, Hint: "create it again"}
	tests := []struct {
		name string
		err  error
		code int
		hint string
	}{
		{"none", nil, exitcode.OK, ""},
		{"plain", cause, exitcode.Unexpected, ""},
		{"canceled", fmt.Errorf("read: %w", context.Canceled), exitcode.Unexpected, ""},
		{"with a code", inner, exitcode.SlotLost, "create it again"},
		{"wrapped", fmt.Errorf("start: %w", inner), exitcode.SlotLost, "create it again"},
		{"outer code, inner hint", &exitcode.Error{Code: exitcode.Drift, Err: fmt.Errorf("check: %w", inner)}, exitcode.Drift, "create it again"},
		{"outer hint", &exitcode.Error{Code: exitcode.Drift, Err: inner, Hint: "verify"}, exitcode.Drift, "verify"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := exitcode.Code(tt.err); got != tt.code {
				t.Errorf("code %d, want %d", got, tt.code)
			}
			if got := exitcode.Hint(tt.err); got != tt.hint {
				t.Errorf("hint %q, want %q", got, tt.hint)
			}
		})
	}
}

func TestErrorUnwrapsToItsCause(t *testing.T) {
	cause := errors.New("slot is gone")
	err := fmt.Errorf("start: %w", &exitcode.Error{Code: exitcode.SlotLost, Err: cause})
	if !errors.Is(err, cause) || err.Error() != "start: slot is gone" {
		t.Errorf("got %q, errors.Is finds the cause: %v", err, errors.Is(err, cause))
	}
}
