package grants

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// maintained returns the outboxes from which tidegate maintain deletes rows.
func (s *script) maintained() []string {
	bridgeDeletes := s.cfg.Polls() && s.cfg.Poll.Published != "mark"
	if s.cfg.Retention.Keep == 0 || bridgeDeletes {
		return nil
	}
	kept := slices.DeleteFunc(slices.Clone(s.cfg.Outboxes), func(o config.Outbox) bool { return o.Rows == "deleted" })
	return outboxesOf(&config.Config{Outboxes: kept})
}

// maintainer returns the name of the role of tidegate maintain.
func (s *script) maintainer() string { return s.role + "_maintain" }

// maintenanceRole creates the role of tidegate maintain, if that is configured to delete rows. A team that has only one role does without it.
func (s *script) maintenanceRole() {
	if len(s.maintained()) == 0 {
		return
	}
	s.section("The role of tidegate maintain, which deletes published rows (retention.keep). Set a password for it too, and give the command a",
		"postgres.url of its own. It is left out if the bridge's own role runs this script, and may not create roles.")
	wanted := missing(s.maintainer()) + "\n    AND (current_user <> " + pgquote.Literal(s.role) + " OR " + runnerHas("rolcreaterole") + ")"
	s.administer(s.plainRole(wanted, s.maintainer(), ""))
	s.grantMaintainer(s.letConnect(s.maintainer()))
}

// maintenance lets the role of tidegate maintain delete rows.
func (s *script) maintenance() {
	tables := s.maintained()
	if len(tables) == 0 {
		return
	}
	role := pgquote.Ident(s.maintainer())
	s.section("The privileges of tidegate maintain.")
	s.grantMaintainer(
		"GRANT USAGE ON SCHEMA "+pgquote.Idents(schemasOf(tables)...)+" TO "+role,
		"GRANT SELECT, DELETE ON "+each(tables, pgquote.Table)+" TO "+role)
	s.comment("Partitions can only be created and dropped by the owner of the table. If an outbox is partitioned, run tidegate maintain as its owner.",
		"Or make the role a member of that owner. From PostgreSQL 16 on, that fails if the owner has created the role:")
	s.comment("GRANT <owner of the outbox> TO " + pgquote.Printable(role) + ";")
}

// grantMaintainer writes grants that run if the role of tidegate maintain exists.
func (s *script) grantMaintainer(grants ...string) {
	s.do("BEGIN\n  IF %s THEN\n    %s;\n  END IF;\nEND", anyRole(s.maintainer()), strings.Join(grants, ";\n    "))
}
