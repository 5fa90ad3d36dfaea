package grants

import (
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Who may change a role, as hints name them.
const (
	roleAdmin        = "a role with CREATEROLE"
	replicationAdmin = "a superuser (from PostgreSQL 16 on, a role with CREATEROLE and REPLICATION is enough)"
)

// login creates the role of a bridge that reads a slot.
func (s *script) login() {
	s.roleSection("1. The role: LOGIN and REPLICATION, and nothing else.")
	name := pgquote.Literal(s.role)
	create := "CREATE ROLE " + pgquote.Ident(s.role) + " LOGIN"
	replicate := LetReplicate(s.provider.name, s.role)
	switch s.provider.role {
	case byAttribute:
		s.administer(s.role, replicationAdmin, missing(s.role), create+" REPLICATION"+s.password)
		s.administer(s.role, replicationAdmin, "NOT (SELECT rolcanlogin AND (rolreplication OR rolsuper) FROM pg_roles WHERE rolname = "+name+")", replicate)
	case byMembership:
		s.administer(s.role, roleAdmin, missing(s.role), create+s.password+"; "+replicate)
		s.administer(s.role, roleAdmin, "NOT pg_has_role("+name+", 'rds_replication', 'USAGE')", replicate)
	case bySupport:
		s.comment("The service's support adds REPLICATION.")
		s.administer(s.role, roleAdmin, missing(s.role), create+s.password)
	case byConsole:
		s.requireRole(s.role, "create role % in the console first: only roles created there may replicate")
	}
	s.letConnect(s.role)
}

// maintenanceRole creates the role of tidegate maintain, if that is configured to delete rows.
func (s *script) maintenanceRole() {
	if len(s.maintained()) == 0 {
		return
	}
	s.section("The role of tidegate maintain, which deletes published rows (retention.keep). Set a password for it too, and give the command a",
		"postgres.url of its own.")
	s.createRole(s.role+"_maintain", "")
}

// createRole creates a role that may log in and connect to the database, and nothing else.
func (s *script) createRole(name, password string) {
	if s.provider.role == byConsole && s.provider.noSlots {
		s.requireRole(name, "create role % with the service's own tool first")
	} else {
		s.administer(name, roleAdmin, missing(name), "CREATE ROLE "+pgquote.Ident(name)+" LOGIN"+password)
	}
	s.letConnect(name)
}

// missing returns the condition that a role does not exist.
func missing(role string) string {
	return "NOT EXISTS (SELECT FROM pg_roles WHERE rolname = " + pgquote.Literal(role) + ")"
}

// requireRole stops the script if a role is missing. The % in message stands for its name.
func (s *script) requireRole(role, message string) {
	s.do("BEGIN\n  IF %s THEN\n    RAISE EXCEPTION %s, %s;\n  END IF;\nEND", missing(role), pgquote.Literal(message), pgquote.Literal(role))
}

// administer writes a block that runs a statement about role if an SQL condition holds. If a privilege is missing, the script stops. Its hint
// then has the statement, and names who as the one to run it. For the bridge's own role it also offers polling, unless tables need a slot.
func (s *script) administer(role, who, condition, statement string) {
	if s.provider.name != "self" {
		who = "the service's administrator"
	}
	hint := pgquote.Literal("Have "+who+" run this, then run this script again:") + ",\n      " + pgquote.Literal(pgquote.Printable(statement)+";")
	if role == s.role && len(s.cfg.Tables) == 0 {
		hint += ",\n      " + s.withoutAdministrator()
	}
	s.do("BEGIN\n  IF %s THEN\n    %s;\n  END IF;\n"+refusal, condition, statement, "concat_ws(chr(10), "+hint+")")
}

// withoutAdministrator returns SQL expressions for the ways that need fewer privileges.
func (s *script) withoutAdministrator() string {
	const (
		repeat  = "repeat your first tidegate init with --force --source-kind poll"
		polling = "If nobody may grant replication, poll instead: " + repeat + "."
		asOwner = "If nobody may create roles, poll as the owner of the tables: " + repeat + ", and without --role and --password-file."
	)
	if s.cfg.Polls() {
		return pgquote.Literal(asOwner)
	}
	return fmt.Sprintf("%s,\n      %s", pgquote.Literal(polling), pgquote.Literal(asOwner))
}
