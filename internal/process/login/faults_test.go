package login_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/login"
)

func TestFaultLastsUntilItsLoginWorksOrIsNoLongerTried(t *testing.T) {
	var attempts login.Attempts
	for i, step := range []struct {
		name string
		err  error
		want login.Fault
	}{
		{"sql", context.Canceled, ""},
		{"sql", context.DeadlineExceeded, login.Unavailable},
		{"sql", nil, ""},
		{"replication", &login.LapsedError{}, login.Refused},
		{"sql", nil, login.Refused},
		{"replication", nats.ErrNoServers, login.Unavailable},
		{"replication", nats.ErrAuthorization, login.Refused},
	} {
		attempts.Record(step.name, step.err)
		if got := attempts.Fault(time.Now()); got != step.want {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
	if got := attempts.Fault(time.Now().Add(2 * time.Minute)); got != "" {
		t.Errorf("two minutes after the last attempt: %q", got)
	}
}
