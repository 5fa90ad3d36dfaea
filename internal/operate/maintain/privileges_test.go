package maintain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestDryRunSaysThatItsRoleMayNotDelete(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newScene(t, env.Options{Mode: mode})
			s.Start(t)
			testkit.Exec(t, s.URL, insertOld, 3)
			s.AwaitAll(t, time.Minute)

			for url, denied := range map[string]bool{s.Role.URL: true, roleURL(s): false} {
				call := testkit.Call{Args: []string{"maintain", "--dry-run", "--postgres-url", url}, Config: s.Config}
				code, out := s.Program.Run(t, time.Minute, call)

				warns := strings.Contains(out, "may not delete rows")
				advisesRealRun := strings.Contains(out, "without --dry-run")
				if code != 0 || warns != denied || denied && advisesRealRun {
					t.Errorf("denied %t: exit code %d:\n%s", denied, code, out)
				}
			}
		})
	}
}
