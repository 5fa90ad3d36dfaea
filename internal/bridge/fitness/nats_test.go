package fitness

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
)

func TestADeniedRequestIsNotMadeAgainUntilTheNextLogin(t *testing.T) {
	link := liveness.NewLink()
	c := New(nil, link, nil)
	isMade := func(name string, result error) (made bool) {
		c.optional(t.Context(), name, func(context.Context) error {
			made = true
			return result
		})
		return made
	}

	isMade("denied", nats.ErrPermissionViolation)
	isMade("slow", nats.ErrTimeout)
	for name, want := range map[string]bool{"denied": false, "slow": true} {
		if got := isMade(name, nil); got != want {
			t.Errorf("the %s request is made again: %t", name, got)
		}
	}

	link.Lost(nil)
	link.Back()
	if !isMade("denied", nil) {
		t.Error("the denial outlasts its login")
	}
}
