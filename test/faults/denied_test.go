package faults_test

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// deniedFaults take a permission away for the time of an outage, from two bridges.
func deniedFaults() []fault {
	return []fault{
		{
			name: "privileges revoked", description: "the role of two bridges loses its privileges and its sessions, and gets them back after the outage",
			quick: []env.Mode{env.Mark}, short: 1, inject: revokePrivileges,
		},
		{
			name: "NATS permission revoked", description: "the user of two bridges may not publish events during the outage, so every session fails once it has begun",
			quick: []env.Mode{env.Slot}, short: 1, inject: revokePermission,
		},
	}
}

func revokePrivileges(tr *testRun) {
	tr.startStandby()
	tr.Role.Expect("permission denied", "must be superuser or replication role")
	testkit.Exec(tr, tr.URL, fmt.Sprintf("REVOKE ALL ON ALL TABLES IN SCHEMA public FROM %[1]q; ALTER ROLE %[1]q NOREPLICATION", tr.Role.Name))
	testkit.Exec(tr, tr.URL, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
	tr.waitOutage()
	tr.commit(tr.fixesIn(tr.diagnose(tr.Role.Name), printedGrant))
}

func revokePermission(tr *testRun) {
	tr.startStandby()
	tr.Role.Expect(`"outbox.`)
	granted := leastprivilege.Permissions(tr, tr.Config, nil).Block("  ")
	tr.NATS.Permit(tr, strings.ReplaceAll(granted, `"outbox.`, `"other.`))
	tr.waitOutage()
	tr.NATS.Permit(tr, tr.fixesIn(tr.diagnose("outbox."), printedPermissions))
}
