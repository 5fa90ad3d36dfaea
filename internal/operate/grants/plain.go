package grants

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Plain returns only the statements of a first set-up, without a password. They can run in one transaction. What depends on the server is
// left out, and a comment says that doctor prints it. The errors are those of SQL.
func Plain(c *config.Config, o SQLOptions) (string, error) {
	n, err := needsOf(c, o)
	if err != nil {
		return "", err
	}

	body := &plain{needs: n}
	body.roles()
	body.grants()
	body.publications()
	body.leftOut("tidegate doctor" + o.Flags)

	head := &plain{needs: n}
	head.introduce()
	if !isASCII(body.text.String()) {
		head.text.WriteString(pgquote.ScriptHead)
	}
	return head.text.String() + body.text.String(), nil
}

// plain is the plain form while it is being written.
type plain struct {
	*needs
	text strings.Builder
}

func (p *plain) comment(lines ...string) {
	for _, line := range lines {
		p.text.WriteString(pgquote.Comment(line) + "\n")
	}
}

// kind writes statements under one line of comment.
func (p *plain) kind(comment string, statements ...string) {
	p.comment(comment)
	for _, statement := range statements {
		p.text.WriteString(pgquote.Printable(statement) + ";\n")
	}
}

func (p *plain) introduce() {
	server := p.provider.title
	if p.detects {
		server += " (for a managed service, add --provider)"
	}
	p.comment("The first set-up of tidegate on "+server+".",
		"Run it in database "+p.database+" in one transaction, as a role that may create these roles and owns the tables.")
}

// roleNames returns the roles that are needed.
func (n *needs) roleNames() []string {
	if len(n.maintained) == 0 {
		return []string{n.role}
	}
	return []string{n.role, n.maintainer}
}

func (p *plain) roles() {
	if p.provider.createsAllRoles() {
		for _, role := range p.roleNames() {
			p.comment("First create a role, whose password Heroku chooses: heroku pg:credentials:create --name " + copyable(role, "<role>"))
		}
		return
	}

	password := func(role string) string { return "Set its password " + HowToSetPassword(p.provider.name, role) }
	switch {
	case p.cfg.Polls():
		p.kind("The bridge's role. "+password(p.role), createRole(p.role))
	case p.provider.role == byConsole:
		p.comment("First create role " + p.role + " in the console, which also sets its password: only roles created there may replicate.")
	case p.provider.role == bySupport:
		p.kind("The bridge's role. The service's support adds REPLICATION. "+password(p.role), createRole(p.role))
	default:
		p.kind("The bridge's role. Replication lets it read every change in the database. "+password(p.role), p.provider.createReplicating(p.role, "")...)
	}

	if len(p.maintained) > 0 {
		p.kind("The role of tidegate maintain, which deletes published rows. "+password(p.maintainer), createRole(p.maintainer))
	}
}

func (p *plain) grants() {
	bridge := p.ofBridge()
	p.kind("Access to the database and the schemas.", slices.Concat(
		[]string{grantConnect(p.database, p.roleNames()...)}, bridge.onSchemas(p.role), p.maintained.onSchemas(p.maintainer))...)

	purpose := "Read the rows."
	switch {
	case p.cfg.Polls() && p.cfg.Poll.Published == "mark":
		purpose = "Read the rows, and mark those that are published."
	case p.cfg.Polls():
		purpose = "Read the rows, and delete those that are published."
	}
	if len(p.maintained) > 0 {
		purpose += " Only tidegate maintain may delete them."
	}
	p.kind(purpose, slices.Concat(bridge.onTables(p.role), p.maintained.onTables(p.maintainer))...)
}

// publications leaves out that of the features, which has updates and deletes: they fail on a table without a replica identity.
func (p *plain) publications() {
	switch {
	case p.cfg.Polls():
	case len(p.outboxes) == 0:
		p.kind("The publication of outboxes. It is empty, but the slot needs it.", p.ofOutboxes.create)
	default:
		p.kind("Publish inserts only, so that the application's updates and deletes need no replica identity.", p.ofOutboxes.create)
	}
	if len(p.tables) > 0 {
		p.kind("The publication of tables, still empty.", p.ofTables.create)
	}
}

func (p *plain) leftOut(doctor string) {
	var items []string
	if p.cfg.Polls() {
		items = append(items, "the index of unpublished rows, if an outbox lacks it")
	}
	if p.ofFeatures.name != "" {
		items = append(items, "publication "+p.ofFeatures.name+" of the feature tables, each of which first needs a replica identity")
	}
	if len(p.tables) > 0 {
		items = append(items, "each table's replica identity, and then its ADD TABLE; from PostgreSQL 18 on, publish_generated_columns")
	}
	if len(p.features)+len(p.tables) > 0 {
		items = append(items, "access to PostGIS and to the types of keys, if PUBLIC lacks it")
	}

	if len(items) == 0 {
		p.comment("Then run: " + doctor)
		return
	}
	p.comment("Left out, because it depends on the server. Run " + doctor + ", which prints it:")
	for _, item := range items {
		p.comment("  " + item)
	}
}
