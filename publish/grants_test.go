package publish_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAPatternIsNotAllowedIfAPartOfItIsDenied(t *testing.T) {
	for deny, want := range map[string]bool{
		"outbox.>": false, "outbox.secret.*": false, "outbox.secret.>": false, "*.secret.*": false, "other.>": true, "outbox.secret": true,
	} {
		if got := (publish.Grant{Everything: true, Deny: []string{deny}}).Allows("outbox.*.*"); got != want {
			t.Errorf("with %s denied, got %t", deny, got)
		}
	}
}
