package doctor_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestProposedSQLLetsTheBridgeWatchInboxes(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "inboxes", true, []fixCase{{
		name: "no grants", own: true,
		want: expected{check: "inboxes", level: doctor.Warn, seen: "may not read tidegate_inbox, so the bridge cannot watch the consumers"},
		do: func(s *setup) {
			s.admin(inbox.Schema)
			s.useInitRole()
		},
	}})
}
