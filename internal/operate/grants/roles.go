package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

// Who may change a role, as hints name them.
const (
	roleAdmin        = "a role with CREATEROLE"
	membershipAdmin  = "a role with CREATEROLE that may grant rds_replication"
	replicationAdmin = "a superuser (from PostgreSQL 16 on, a role with CREATEROLE and REPLICATION is enough)"
)

func createRole(name string) string { return "CREATE ROLE " + pgquote.Ident(name) + " LOGIN" }

// createReplicating returns the statements that create a role for a slot, as far as the service allows. password is a clause, or "".
func (p provider) createReplicating(role, password string) []string {
	switch p.role {
	case byMembership:
		return []string{createRole(role) + password, LetReplicate(p.name, role)}
	case bySupport:
		return []string{createRole(role) + password}
	case byConsole:
		return nil
	case byAttribute:
	}
	return []string{createRole(role) + " REPLICATION" + password}
}

// createsAllRoles reports whether SQL can create no role on the service.
func (p provider) createsAllRoles() bool { return p.role == byConsole && p.noSlots }

// login creates the role of a bridge that reads a slot.
func (s *script) login() {
	s.roleSection("1. The role: LOGIN and REPLICATION, and nothing else.")
	if s.provider.role == bySupport {
		s.comment("The service's support adds REPLICATION.")
	}
	s.administer(s.byService(s.replicatingRole), append([]string{replicateOnAzure()}, s.withoutAdministrator()...)...)
	s.sql(s.letConnect(s.role))
}

// replicatingRole returns the statements that create the bridge's role on a service, or let an existing one replicate.
func (s *script) replicatingRole(p provider) string {
	name := pgquote.Literal(s.role)
	create := strings.Join(p.createReplicating(s.role, s.password), "; ")
	replicate := LetReplicate(p.name, s.role)
	lacksAttribute := "NOT (SELECT rolcanlogin AND (rolreplication OR rolsuper) FROM pg_roles WHERE rolname = " + name + ")"

	switch p.role {
	case byMembership:
		lacksBoth := "NOT pg_has_role(" + name + ", 'rds_replication', 'USAGE')\n    AND " + lacksAttribute
		return change(missing(s.role), membershipAdmin, create) + "\n  " + change(lacksBoth, membershipAdmin, replicate)
	case bySupport:
		return change(missing(s.role), roleAdmin, create)
	case byConsole:
		return stopIf(missing(s.role), "create role % in the console first: only roles created there may replicate", s.role)
	case byAttribute:
	}
	return change(missing(s.role), replicationAdmin, create) + "\n  " + change(lacksAttribute, replicationAdmin, replicate)
}

// pollingRole creates the role of a bridge that polls.
func (s *script) pollingRole() {
	s.roleSection("1. The role: LOGIN, and no REPLICATION.")
	s.administer(s.plainRole(missing(s.role), s.role, s.password), s.withoutAdministrator()...)
	s.sql(s.letConnect(s.role))
}

// plainRole returns the statements that create a role which may only log in, if an SQL condition holds.
func (s *script) plainRole(condition, name, password string) string {
	if s.provider.createsAllRoles() {
		return fmt.Sprintf("IF %s THEN\n    RAISE EXCEPTION 'cannot create role %%: only Heroku can', %s USING HINT = %s;\n  END IF;",
			condition, pgquote.Literal(name), s.createOnHeroku(name))
	}
	return change(condition, roleAdmin, createRole(name)+password)
}

// createOnHeroku returns an SQL expression for the advice on how to get a role there.
func (s *script) createOnHeroku(role string) string {
	name := copyable(role, "<role>")
	lines := []string{
		pgquote.Literal("Create it, then run this script again: heroku pg:credentials:create --name " + name),
		pgquote.Literal("Heroku chooses the password. To see it: heroku pg:credentials:url --name " + name),
	}
	if role == s.role {
		lines = append(lines, pgquote.Literal("Write that password to the file of postgres.password_file. An Essential plan cannot create roles."))
		lines = append(lines, s.withoutAdministrator()...)
	}
	return joinLines(lines)
}

// replicateOnAzure returns an SQL expression for a line that tells Azure's administrator how to get REPLICATION. It is NULL for other roles.
func replicateOnAzure() string {
	const advice = "On Azure, as %1$I, run: ALTER ROLE %1$I REPLICATION; and then run this script again."
	isAdministrator := "pg_has_role(to_regrole(" + pgquote.Literal(OwnRole("azure")) + "), 'MEMBER')"
	return when(isAdministrator+" AND NOT "+runnerHas("rolreplication"), "format("+pgquote.Literal(advice)+", current_user)")
}

// missing returns the condition that a role does not exist.
func missing(role string) string {
	return "NOT EXISTS (SELECT FROM pg_roles WHERE rolname = " + pgquote.Literal(role) + ")"
}

// runnerHas returns the condition that the role which runs the script is a superuser, or has an attribute of pg_roles.
func runnerHas(attribute string) string {
	return "(SELECT rolsuper OR " + attribute + " FROM pg_roles WHERE rolname = current_user)"
}

// stopIf returns PL/pgSQL that stops the script if a condition holds. The % in message stands for role.
func stopIf(condition, message, role string) string {
	return fmt.Sprintf("IF %s THEN\n    RAISE EXCEPTION %s, %s;\n  END IF;", condition, pgquote.Literal(message), pgquote.Literal(role))
}

// change returns PL/pgSQL for administer that runs a statement if a condition holds. who may run it.
func change(condition, who, statement string) string {
	return fmt.Sprintf("IF %s THEN\n    who := %s;\n    tried := %s;\n    %s;\n  END IF;",
		condition, pgquote.Literal(who), pgquote.Literal(pgquote.Printable(statement)+";"), statement)
}

// administer writes a block with changes of a role. If a privilege is missing, the script stops. Its hint then has the refused statement,
// who may run it, and the alternatives, which are SQL expressions for a line or NULL.
func (s *script) administer(changes string, alternatives ...string) {
	asksAdministrator := s.managed() + "\n        AND NOT " + runnerHas("rolcreaterole")
	lines := append([]string{
		"format('Have %s run this, then run this script again:',\n        CASE WHEN " + asksAdministrator + " THEN 'the service''s administrator' ELSE who END)",
		"tried",
		pgquote.Literal(privilege.OnlyProvider),
	}, alternatives...)
	lines = append(lines, s.furtherOwners(), furtherGrants(s.toPublish()))
	s.do("DECLARE\n  who text;\n  tried text;\nBEGIN\n  %s\n"+refusal, changes, joinLines(lines))
}

// joinLines returns an SQL expression that joins those for lines, and leaves out NULL.
func joinLines(lines []string) string {
	return "concat_ws(chr(10), " + strings.Join(lines, ",\n      ") + ")"
}

// withoutAdministrator returns SQL expressions for the ways that need fewer privileges. They start anew, so a source that has its slot gets none.
func (s *script) withoutAdministrator() []string {
	const (
		repeat      = "repeat your first tidegate init with --force"
		withoutRole = ", and without --role and --password-file."

		asRunner = "Or let the bridge log in as %I, which may replicate: " + repeat + withoutRole
		givesUp  = "The bridge then needs that password in PGPASSWORD, and has every privilege of that role."
		polling  = "If nobody may grant replication, poll instead: " + repeat + " --source-kind poll."
		asOwner  = "If nobody may create roles, poll as the owner of the tables: " + repeat + " --source-kind poll" + withoutRole

		overwrites = "--force overwrites the configuration file, so first save what you have edited in it."
	)
	if s.cfg.Polls() {
		return []string{pgquote.Literal(asOwner), pgquote.Literal(overwrites)}
	}

	offered := "NOT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database() AND slot_name = " + pgquote.Literal(s.cfg.Slot.Name) + ")"
	replicates := runnerHas("rolreplication")
	ways := []string{when(replicates, "format("+pgquote.Literal(asRunner+" "+givesUp)+", current_user)")}
	if len(s.cfg.Tables) == 0 {
		ways = append(ways, pgquote.Literal(polling), when("NOT "+runnerHas("rolcreaterole")+" AND "+missing(s.role), pgquote.Literal(asOwner)))
	} else { // tables need a slot
		offered += " AND " + replicates
	}
	return []string{when(offered, joinLines(append(ways, pgquote.Literal(overwrites))))}
}

// when returns an SQL expression that is NULL unless a condition holds.
func when(condition, value string) string {
	return "CASE WHEN " + condition + " THEN\n        " + value + " END"
}
