package fitness

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestOnlyASubjectThatIsDeniedAsAWholeMakesAnInstanceUnfit(t *testing.T) {
	for _, c := range []struct {
		grant publish.Grant
		want  bool
	}{
		{publish.Grant{Everything: true}, false},
		{publish.Grant{Everything: true, Deny: []string{"outbox.secret.*"}}, false},
		{publish.Grant{Everything: true, Deny: []string{"other", "outbox.>"}}, true},
		{publish.Grant{Allow: []string{"other", "outbox.order.*"}}, false},
		{publish.Grant{Allow: []string{"other"}}, true},
		{publish.Grant{Allow: []string{">"}, Deny: []string{"outbox.*.*"}}, true},
	} {
		if got := deniesAll(c.grant, "outbox.*.*"); got != c.want {
			t.Errorf("%+v: got %t", c.grant, got)
		}
	}
}

func TestOnlyADeniedRequestIsNotMadeAgain(t *testing.T) {
	c := New(nil, liveness.NewLink())
	ask := func(name string, result error) bool {
		return c.optional(t.Context(), name, func(context.Context) error { return result })
	}

	if ask("denied", nats.ErrPermissionViolation) || ask("slow", nats.ErrTimeout) {
		t.Error("a failed request counts as answered")
	}
	for name, want := range map[string]bool{"denied": false, "slow": true} {
		if got := ask(name, nil); got != want {
			t.Errorf("the %s request is made again: %t", name, got)
		}
	}
}
