package maintain

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestNoMembershipIsAdvisedThatWouldBeACycle(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE ROLE cycle_maintain; CREATE ROLE cycle_admin IN ROLE cycle_maintain; CREATE ROLE cycle_owner IN ROLE cycle_admin")
	conn := testkit.Connect(t, url)

	for owner, want := range map[string]string{"cycle_admin": "", "cycle_owner": "", "postgres": `GRANT "postgres" TO "cycle_maintain"`} {
		if got, err := joinOwner(t.Context(), conn, owner, "cycle_maintain"); got != want || err != nil {
			t.Errorf("owner %s: got %q, %v", owner, got, err)
		}
	}
}
