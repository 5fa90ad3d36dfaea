// Package grants returns the permissions that the bridge needs, and no more: the SQL for its PostgreSQL role, and the
// permissions of its NATS user. Both are derived from the configuration alone; no server is asked.
package grants

import (
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// DefaultName is the name of the role and of the NATS user if the configuration has none.
const DefaultName = "tidegate"

// roleOf returns the role that the configuration logs in as. Clients fall back on the operating system's user, which is not
// meant as a role. It returns DefaultName for that user unless PGUSER is set, even if the URL names it. RoleFlag is for that case.
func roleOf(url, provider string) string {
	c, err := pgconn.ParseConfig(url)
	if err != nil || c.User == "" {
		return DefaultName
	}
	fallback, err := pgconn.ParseConfig("")
	if err == nil && c.User == fallback.User && os.Getenv("PGUSER") == "" {
		return DefaultName
	}
	return roleAt(c, provider)
}

// RoleFlag returns the flag that makes the script grant to the user of a URL, or "" if it does so anyway.
func RoleFlag(url string) string {
	c, err := pgconn.ParseConfig(url)
	if err != nil || pgrole.OfConfig(c) == roleOf(url, "") {
		return ""
	}
	return " --role " + shquote.Quoted(pgrole.OfConfig(c))
}

// userOf returns the user name in a URL, with any suffix. It returns "" if the URL cannot be read.
func userOf(url string) string {
	c, err := pgconn.ParseConfig(url)
	if err != nil {
		return ""
	}
	return c.User
}

// databaseOf returns the database that the configuration connects to.
// Without one in the URL, that is named after the user. It returns "" if the URL cannot be read.
func databaseOf(url string) string {
	c, err := pgconn.ParseConfig(url)
	switch {
	case err != nil:
		return ""
	case c.Database != "":
		return c.Database
	}
	return c.User
}

// followedOf returns the features tables whose changes are read from the WAL.
func followedOf(c *config.Config) (tables []string) {
	for _, o := range c.Outboxes {
		if o.Geometry == "wal" && !slices.Contains(tables, o.Feature.Table) {
			tables = append(tables, o.Feature.Table)
		}
	}
	return tables
}

// schemasOf returns the schemas of tables, each once.
func schemasOf(tables []string) (schemas []string) {
	for _, table := range tables {
		if schema, _, _ := strings.Cut(table, "."); !slices.Contains(schemas, schema) {
			schemas = append(schemas, schema)
		}
	}
	return schemas
}

// inComment returns text without line breaks, which would end a comment in nats-server's configuration.
func inComment(text string) string { return strings.NewReplacer("\n", " ", "\r", " ").Replace(text) }

// each applies do to every item, and joins the results with commas.
func each(items []string, do func(string) string) string {
	made := make([]string, len(items))
	for i, item := range items {
		made[i] = do(item)
	}
	return strings.Join(made, ", ")
}
