package grants

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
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
	body.server()
	body.leftOut("tidegate doctor" + o.Flags)

	head := comments(n.introduction()...)
	if !fitsScreen(head + body.text.String()) {
		head += comments("It makes these changes, and no others:") + comments(n.plainEffects()...)
	}
	if !isASCII(head + body.text.String()) {
		head += pgquote.ScriptHead
	}
	return head + body.text.String(), nil
}

// fitsScreen reports whether text can be read without scrolling, if long lines wrap.
func fitsScreen(text string) bool {
	const height, width = 25, 160
	rows := 0
	for line := range strings.Lines(text) {
		rows += 1 + len(line)/width
	}
	return rows <= height
}

func (n *needs) plainEffects() []string {
	effects := n.effects(n.roleEffects())
	if n.ofTables.name != "" {
		effects = append(effects, labelled("", []string{n.ofTables.name + ": still empty."})...)
	}
	return effects
}

// plain is the plain form while it is being written.
type plain struct {
	*needs
	text strings.Builder
}

func (p *plain) comment(lines ...string) { p.text.WriteString(comments(lines...)) }

// kind writes statements under one line of comment.
func (p *plain) kind(comment string, statements ...string) {
	p.comment(comment)
	for _, statement := range statements {
		p.text.WriteString(pgquote.Printable(statement) + ";\n")
	}
}

// listing returns a statement with each of its names on a line of its own, if there are several outboxes or several published tables.
func (p *plain) listing(statement string, names []string, quote func(string) string) string {
	if len(names) < 2 || len(p.outboxes) < 2 && len(p.tables) < 2 {
		return statement
	}
	var lines []string
	for _, name := range names {
		lines = append(lines, "\n  "+quote(name))
	}
	return strings.Replace(statement, " "+each(names, quote)+" ", strings.Join(lines, ",")+"\n  ", 1)
}

// introduction says where and as which role the statements run, and what the script would check.
func (n *needs) introduction() []string {
	server := n.provider.title
	if n.detects {
		server += " (on a managed service, add --provider)"
	}
	runner := "a role that may create these roles, and owns the tables"
	if !n.cfg.Polls() {
		runner = "a role that may create these roles, owns the tables, and has CREATE on the database"
	}
	lines := []string{
		"The first set-up of tidegate on " + server + ". Leave out the CREATE of anything that exists.",
		"Run this in database " + n.database + ", in one transaction, as " + runner + ". " +
			"Or an administrator makes the roles, and the owner the rest.",
	}

	if n.mayHaveSuffix() {
		lines = append(lines, "If the service routes by the user name, ROLE.SUFFIX, print this again with --role "+shquote.Word(pgrole.WithoutSuffix(n.role))+".")
	}
	if !isASCII(n.role + n.database) {
		lines = append(lines, "Unless the database is in UTF8 or SQL_ASCII, use the script instead: a role or database has a name outside ASCII.")
	}
	return lines
}

func (p *plain) roles() {
	if p.provider.createsAllRoles() {
		for _, h := range p.holders() {
			p.comment("First create a role, whose password Heroku chooses: heroku pg:credentials:create --name " + copyable(h.role, "<role>"))
		}
		return
	}

	password := func(role string) string {
		if role == p.role && p.cfg.Postgres.Password != "" {
			return "Give it the configured password " + HowToSetPassword(p.provider.name, role)
		}
		return "Set its password " + HowToSetPassword(p.provider.name, role)
	}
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
	quoteSchema := func(name string) string { return pgquote.Ident(name) }
	var roles, onSchemas, onTables []string
	for _, h := range p.holders() {
		roles = append(roles, h.role)
		onSchemas = append(onSchemas, p.listing(h.grants.onSchemas(h.role), schemasOf(h.grants.names()), quoteSchema))
		for _, group := range h.grants.alike() {
			onTables = append(onTables, p.listing(group.onTables(h.role)[0], group.names(), pgquote.Table))
		}
	}
	p.kind("Access to the database and the schemas.", slices.Insert(onSchemas, 0, grantConnect(p.database, roles...))...)

	purpose := "Read the rows."
	switch {
	case p.cfg.Polls() && p.cfg.Poll.Published == "mark":
		purpose = "Read the rows, and mark those that are published."
	case p.cfg.Polls():
		purpose = "Read the rows, and delete those that are published."
	}
	if len(p.maintained) > 0 {
		purpose += " The role of tidegate maintain may also delete those of outboxes."
	}
	if len(p.features)+len(p.tables) > 0 {
		purpose += " To keep grants on columns, use the script."
	}
	p.kind(purpose, onTables...)
}

// publications leaves out that of the features, which has updates and deletes: they fail on a table without a replica identity.
func (p *plain) publications() {
	switch {
	case p.cfg.Polls():
		return
	case len(p.outboxes) == 0:
		p.kind("The publication of outboxes. It is empty, but the slot needs it.", p.ofOutboxes.create)
	default:
		p.kind("Publish inserts, which need no replica identity. If every outbox has a primary key, write publish = 'insert, update'.",
			p.listing(p.ofOutboxes.create, p.ofOutboxes.tables, pgquote.Table))
	}
	if len(p.tables) > 0 {
		p.kind("The publication of tables, still empty.", p.ofTables.create)
	}
	p.comment("The tables' owner should own each publication, to add tables later. If another role runs this, end with ALTER PUBLICATION <name> OWNER TO <owner>.")
}

// server names what the server needs besides the statements.
func (p *plain) server() {
	selfManaged := p.provider.name == "self"
	switch {
	case p.cfg.Polls():
	case selfManaged:
		p.comment("The server needs wal_level = logical, which takes a restart. Set max_slot_wal_keep_size too, or an inactive slot can fill the disk.")
	default:
		p.comment(p.provider.prepare...)
	}
	if selfManaged {
		p.comment("pg_hba.conf must let the role in: hostssl " + copyable(p.database, "<database>") + " " + copyable(p.role, "<role>") + " <address of tidegate> scram-sha-256")
	}
}

func (p *plain) leftOut(doctor string) {
	var items []string
	for _, part := range p.serverParts() {
		if part.leftOut != "" {
			items = append(items, part.leftOut)
		}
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
