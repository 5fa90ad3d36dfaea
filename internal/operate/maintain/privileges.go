package maintain

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// adviseRole names the role of tidegate maintain if a privilege is missing.
func (m *Maintainer) adviseRole(err error) error {
	if !pgerr.Is(err, pgerr.InsufficientPrivilege) || errorpolicy.IsCoded(err) || m.change == nil {
		return err
	}
	return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: m.roleHint()}
}

// roleHint returns how to get a role that may delete rows.
func (m *Maintainer) roleHint() string {
	role := m.role()
	if m.hidesRows != "" {
		return "row security may hide rows of " + m.hidesRows + " from this role: ALTER ROLE " + pgquote.Ident(role) + " BYPASSRLS"
	}
	if strings.HasSuffix(role, "_maintain") {
		return "run the SQL that tidegate init --sql prints; it grants the privileges to " + role
	}
	return fmt.Sprintf("role %[1]s may not delete rows. With retention.keep, tidegate init --sql creates the role %[1]s_maintain for that: "+
		"give it a password, and pass its URL with --postgres-url. Put the password in that URL, or name its file in TIDEGATE_POSTGRES_PASSWORD_FILE", role)
}

// deleteHint returns how the role gets the privilege to delete the rows of an outbox. The SQL of tidegate init grants none on partitions.
func (m *Maintainer) deleteHint(ctx context.Context, t *outbox) string {
	needs, err := ReadNeeds(ctx, m.read, t.sql, m.role())
	switch {
	case err != nil || !needs.MayDelete:
		return m.roleHint()
	case needs.Grant != "":
		return needs.Grant + ";"
	case needs.Owner != "":
		return RunAsOwner(needs.Owner)
	}
	return m.roleHint()
}

// ownerHint returns how to change the partitions of a table that another role owns.
func (m *Maintainer) ownerHint(ctx context.Context, owner string) string {
	hint := "only the owner may change partitions: " + RunAsOwner(owner)
	if grant, err := joinOwner(ctx, m.change, owner, m.role()); err == nil && grant != "" {
		hint += ". Or have a role that administers the owner run: " + grant
	}
	return hint
}

// role returns the role that deletes rows.
func (m *Maintainer) role() string {
	return pgrole.OfSession(m.change.PgConn(), &m.change.Config().Config)
}

// checkMayDelete sets t.Denied if the role may not delete rows from a table.
func (m *Maintainer) checkMayDelete(ctx context.Context, t *outbox, from string) error {
	var may bool
	if err := m.change.QueryRow(ctx, "SELECT has_table_privilege($1::text, 'DELETE')", from).Scan(&may); err != nil {
		return fmt.Errorf("read the privileges on %s: %w", from, err)
	}
	if !may && t.Denied == "" {
		t.Denied = m.deleteHint(ctx, t)
	}
	return nil
}

// checkMayPartition sets t.Denied if the role may not act as the owner of the outbox.
func (m *Maintainer) checkMayPartition(ctx context.Context, t *outbox) error {
	if t.Denied != "" {
		return nil
	}

	err := m.inOwnerTx(ctx, t, func(pgx.Tx) error { return nil })
	if pgerr.Is(err, pgerr.InsufficientPrivilege) {
		t.Denied = exitcode.Hint(err)
		return nil
	}
	return err
}
