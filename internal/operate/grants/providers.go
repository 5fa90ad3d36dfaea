package grants

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// provider is what is special about a managed service.
type provider struct {
	name  string // as given on the command line
	title string
	// prepare is how to enable logical decoding. mind is what else to consider when running a slot there.
	prepare, mind []string
	role          roleKind
	noSlots       bool   // it allows no logical replication slots
	sign          string // a role that only this service has, or ""
}

// roleKind is how a service allows a role to read a slot.
type roleKind int

const (
	byAttribute  roleKind = iota // ALTER ROLE … REPLICATION
	byMembership                 // GRANT rds_replication
	byConsole                    // not possible with SQL
	bySupport                    // on request, together with logical decoding
)

const iamTokens = "A login with an IAM token needs the parameter rds.iam_auth_for_replication = 1."

var providers = []provider{
	{
		name: "self", title: "self-managed PostgreSQL",
		prepare: []string{
			"ALTER SYSTEM SET wal_level = logical; and restart the server (PostgreSQL 19 needs only replica, its default).",
			"pg_hba.conf needs these two lines, before others that match the role. The second denies it every other database, and",
			"physical replication, which could copy the whole cluster:",
			"  hostssl {database} {role} <address of tidegate> scram-sha-256",
			"  host all,replication {role} all reject",
		},
		mind: []string{
			"Set max_slot_wal_keep_size: without a limit an inactive slot can fill the disk.",
			"Standbys of 17 and later keep the slot over a failover with sync_replication_slots = on.",
		},
	},
	// With rds.restrict_password_commands, only a member of rds_password can set the role's password. The first administrator is one.
	{
		name: "rds", title: "Amazon RDS", sign: "rds_replication", role: byMembership,
		prepare: []string{"Set rds.logical_replication = 1 in the parameter group, and reboot."},
		mind: []string{
			"RDS Proxy does not pass replication: use the address of the instance itself in postgres.url or postgres.replication_url.",
			iamTokens,
		},
	},
	{
		name: "aurora", title: "Amazon Aurora", role: byMembership,
		prepare: []string{"Set rds.logical_replication = 1 in the cluster's parameter group, and reboot the writer."},
		mind: []string{
			"Use the cluster's writer endpoint: a reader cannot decode.",
			"RDS Proxy does not pass replication: use the address of the cluster itself in postgres.url or postgres.replication_url.",
			iamTokens,
		},
	},
	{
		name: "cloudsql", title: "Google Cloud SQL", sign: "cloudsqlsuperuser",
		prepare: []string{"Set the flag cloudsql.logical_decoding = on: the instance restarts."},
	},
	{
		name: "alloydb", title: "Google AlloyDB", sign: "alloydbsuperuser",
		prepare: []string{"Set the flag alloydb.logical_decoding = on: the instance restarts."},
	},
	{
		name: "azure", title: "Azure Database for PostgreSQL, Flexible Server", sign: "azure_pg_admin",
		prepare: []string{"Set the server parameter wal_level = logical, and restart."},
		mind: []string{
			"max_slot_wal_keep_size is fixed at -1: set monitor.wal_limit, and an alert on storage. At 95 % the server is read-only.",
			"The service drops unused slots when it is short of storage; up to PostgreSQL 16 a failover loses the slot.",
		},
	},
	{
		name: "supabase", title: "Supabase", sign: "supabase_admin",
		prepare: []string{"Logical decoding is on."},
		mind: []string{
			"Use the direct connection, not the pooler.",
			"Check max_slot_wal_keep_size, and raise it with the Supabase CLI: if it is small, a stopped bridge soon loses its slot.",
		},
	},
	// The compute does not scale to zero while a bridge runs.
	{
		name: "neon", title: "Neon", sign: "neon_superuser", role: byConsole,
		prepare: []string{"Turn on logical replication in the console (Settings)."},
		mind: []string{
			"Use the host without -pooler.",
			"Passwords must be sent in plain text, so psql's \\password does not work.",
			"An inactive slot is removed after about 40 hours. Restoring a branch removes its slots.",
		},
	},
	{
		name: "crunchy", title: "Crunchy Bridge",
		prepare: []string{"Logical decoding is on. Run this as postgres."},
		mind:    []string{"There are 10 slots."},
	},
	{
		name: "aiven", title: "Aiven", sign: "avnadmin",
		prepare: []string{"Run this as avnadmin."},
		mind: []string{
			"After a failover the service recreates slots, up to 5 s behind: rows are received again, and recognized as duplicates.",
			"Slots are lost in a major upgrade, and when the service is powered off.",
		},
	},
	// Its documentation does not say whether a role from SQL may replicate. Its CLI gives REPLICATION only to administrators.
	{
		name: "planetscale", title: "PlanetScale", sign: "pscale_superuser",
		prepare: []string{"Set wal_level = logical in the cluster's parameters. Run this as the default role."},
		mind:    []string{"Set slot.failover: on and the cluster's failover parameters, or a failover loses the slot."},
	},
	{
		name: "heroku", title: "Heroku Postgres", role: byConsole, noSlots: true,
		mind: []string{
			"Create the role with: heroku pg:credentials:create --name {role}",
			"Heroku chooses its password. Write that to the file of postgres.password_file.",
			"Plans with a single credential cannot create another: use that one, and run only the section with the indexes.",
		},
	},
	{name: "timescale", title: "Timescale Cloud", sign: "tsdbadmin", noSlots: true},
	{
		name: "render", title: "Render", role: bySupport,
		prepare: []string{
			"Ask Render's support to enable logical replication for the database and the bridge's role.",
			"That needs a Pro workspace and 10 GB of storage. Otherwise set source.kind: poll.",
		},
	},
}

// Providers returns the valid values of SQLOptions.Provider.
func Providers() []string {
	names := make([]string, len(providers))
	for i, p := range providers {
		names[i] = p.name
	}
	return names
}

// findProvider returns a provider. If the bridge cannot run there with this source.kind, the error suggests an alternative.
func findProvider(name string, polls bool) (provider, error) {
	i := slices.IndexFunc(providers, func(p provider) bool { return p.name == name })
	switch {
	case i < 0:
		return provider{}, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("write SQL: unknown provider %q", name),
			Hint: "one of " + strings.Join(Providers(), ", ") + "; self is for servers that you administer",
		}
	case providers[i].noSlots && !polls:
		return provider{}, &exitcode.Error{
			Code: exitcode.Usage,
			Err:  fmt.Errorf("write SQL for %s: the service allows no logical replication slots", providers[i].title),
			Hint: PollInstead,
		}
	}
	return providers[i], nil
}

// PollInstead is what to do where no slot is allowed.
const PollInstead = "set source.kind: poll, which reads the table and needs no slot: see docs/polling.md"
