package setup

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// next returns what to do after the file is written. denied says that the searching role may not read a table.
func (d *decision) next(denied bool) string {
	r := d.Report
	doctor := "tidegate doctor" + ConfigFlag(r.File)
	if !d.searched() {
		return "set postgres.url and nats.url in the file, then " + doctor
	}

	url, _ := config.WithoutPasswords(d.url)
	if len(r.Outboxes)+len(r.Tables) == 0 {
		return d.nextWithoutOutbox(url)
	}

	edits := ""
	if r.HasQuestions() {
		edits += "choose an answer for each !choose in the file, then "
	}
	if slices.ContainsFunc(r.Outboxes, func(o Found) bool { return len(o.Awaits) > 0 }) {
		edits += "run the SQL of your answers, then "
	}
	asksSnapshot := slices.ContainsFunc(r.Questions, func(q config.Question) bool { return q.Key == "slot.snapshot" })
	if d.Draft.Values["slot.snapshot"] == "" && !asksSnapshot {
		edits += "set slot.snapshot in the file, then "
	}

	needsIdentity := len(r.Tables) > 0 || slices.ContainsFunc(d.outboxes, detect.MayFollowFeatures)
	needsGrants := denied || d.polls || d.options.Role != ""
	if needsGrants || needsIdentity {
		return edits + d.grantsCommand(url)
	}
	return edits + doctor
}

// nextWithoutOutbox returns how to get a table to publish in the database at url.
func (d *decision) nextWithoutOutbox(url string) string {
	if d.facts.Database.OutboxNameTaken {
		return "map public.outbox in the file, as docs/your-outbox.md#mapping shows: it needs a payload, and one column with a unique id. " +
			"For another table, repeat this command with --force and --outbox NAME or --table NAME"
	}

	flags := "--force"
	if schemas := d.facts.Database.Schemas; len(schemas) > 0 && !slices.Contains(schemas, "public") {
		flags += " --outbox public.outbox"
	}
	return "create an outbox with tidegate migrate up --url " + shquote.Quoted(url) + ", and repeat this command with " + flags + "; " +
		"or repeat it with --force and --outbox NAME or --table NAME"
}

// grantsCommand returns the command that runs the SQL of init --sql in the database at url.
func (d *decision) grantsCommand(url string) string {
	flags := ConfigFlag(d.Report.File)
	if d.provider != "self" {
		flags += " --provider " + d.provider
	}
	flags += d.roleFlag(url)

	command := "tidegate init --sql" + flags + " | psql -q -v ON_ERROR_STOP=1 " + shquote.Quoted(url)
	if d.facts.Database.NeedsAdministrator {
		command += " # this login may not create roles: use an administrator's, or send them the SQL of --format plain"
	}
	return command
}

// roleFlag returns the flag that names the role to init --sql, where the URL in the file does not show that role for certain.
func (d *decision) roleFlag(url string) string {
	user := d.user()
	if c, err := pgconn.ParseConfig(url); err == nil && user == "" {
		user = c.User
	}

	switch {
	case strings.Contains(user, "."): // only the server has shown whether the dot begins a suffix
		return " --role " + shquote.Word(strings.TrimSuffix(user, d.userSuffix()))
	case d.options.Role == "" && d.polls:
		return grants.RoleFlag(url)
	}
	return ""
}

// ConfigFlag returns the flag that makes another command read a file, or "" if it needs none.
func ConfigFlag(file string) string {
	if file == "" || file == config.DefaultFile {
		return ""
	}
	return " --config " + shquote.Quoted(file)
}
