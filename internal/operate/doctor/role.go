package doctor

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

func checkRole(_ context.Context, f *Facts) []Finding {
	if f.databaseErr != nil {
		return one(couldNotCheck("the role's attributes", f.databaseErr))
	}
	d := f.database
	switch {
	case d.super:
		return one(ok("%s is a superuser; tidegate init --sql creates a role with fewer privileges", d.role))
	case d.replication:
		return one(ok("%s may replicate", d.role))
	}
	return one(found(Fail, fmt.Sprintf("role %s has no REPLICATION attribute", d.role), f.letReplicate(d.role)...))
}

func checkMonitor(_ context.Context, f *Facts) []Finding {
	if f.database.super || f.database.monitor {
		return one(ok("%s sees other sessions", f.database.role))
	}
	if f.server != nil && f.server.SynchronousNames != "" {
		const seen = "synchronous_standby_names is set, and without pg_monitor the bridge cannot see commits that wait for a standby"
		return one(found(Warn, seen, letMonitor(f.database.role)...).of(f.database.role))
	}
	return one(couldNotCheck("what other sessions do: alerts name a process, but not what it is waiting for", nil, letMonitor(f.database.role)...))
}

func letMonitor(role string) []Step {
	return []Step{
		as("an administrator who may grant pg_monitor, or else through your provider"),
		step(SQL, "GRANT pg_monitor TO %s", pgquote.Ident(role)),
	}
}

// as names who has to run the SQL of the following steps.
func as(role string) Step { return step(Do, "as %s, run:", role) }

// granting returns the steps that give missing grants, each after the role that can give it.
func granting(missing []privilege.Grant) (fix []Step) {
	missing = privilege.Join(missing)
	for i, grant := range missing {
		if i == 0 || grant.Grantor != missing[i-1].Grantor {
			fix = append(fix, as(grant.Grantor))
		}
		fix = append(fix, step(SQL, "%s", grant.Statement))
	}
	return fix
}
