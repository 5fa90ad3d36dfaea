package grants

import (
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// maintenanceRole creates the role of tidegate maintain, if that is configured to delete rows. A team that has only one role does without it.
func (s *script) maintenanceRole() {
	if len(s.maintained) == 0 {
		return
	}
	s.section("The role of tidegate maintain, which deletes published rows (retention.keep). Set a password for it too, and give the command a",
		"postgres.url of its own. It is left out if the bridge's own role runs this script, and may not create roles.")
	wanted := missing(s.maintainer) + "\n    AND (current_user <> " + pgquote.Literal(s.role) + " OR " + runnerHas("rolcreaterole") + ")"
	s.administer(s.plainRole(wanted, s.maintainer, ""))
	s.grantMaintainer(s.letConnect(s.maintainer) + ";")
}

// maintenance lets the role of tidegate maintain delete rows.
func (s *script) maintenance() {
	if len(s.maintained) == 0 {
		return
	}
	s.section("The privileges of tidegate maintain.")
	s.grantMaintainer(s.maintained.onSchemas(s.maintainer) + ";\n  " + s.maintained.ifMissing(s.maintainer))
	s.comment("Partitions can only be created and dropped by the owner of the table. If an outbox is partitioned, run tidegate maintain as its owner.",
		"Or make the role a member of that owner. From PostgreSQL 16 on, that fails if the owner has created the role:")
	s.comment("GRANT <owner of the outbox> TO " + pgquote.Printable(pgquote.Ident(s.maintainer)) + ";")
}

// grantMaintainer writes grants, in PL/pgSQL, that run if the role of tidegate maintain exists.
func (s *script) grantMaintainer(grants string) {
	s.do("BEGIN\n  IF NOT %s THEN\n    RETURN;\n  END IF;\n  %s\nEND", anyRole(s.maintainer), grants)
}
