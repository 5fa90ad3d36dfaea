package doctor

import (
	"regexp"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// sqlInAdvice matches from the first statement in a sentence to its end, or to the command that may follow SQL, whose arguments are
// quoted for the shell.
var sqlInAdvice = regexp.MustCompile(`(?s)\b(?:ALTER|CREATE|DROP|GRANT|DO|COMMENT) [A-Z$].*?(?:$|tidegate migrate )`)

// escapeStep writes the SQL of a step so that it stays on one line, and runs whatever the client_encoding of psql is.
// Without a connection, or with SQL_ASCII, it escapes only unprintable characters. Steps of kinds other than SQL and Do stay as they are.
func escapeStep(sql *pgx.Conn, s *Step) {
	escape := pgquote.Printable
	if sql != nil && sql.PgConn().ParameterStatus("server_encoding") != "SQL_ASCII" {
		escape = pgquote.ASCII
	}
	if s.Kind == SQL {
		s.Text = escape(s.Text)
	} else if s.Kind == Do {
		s.Text = sqlInAdvice.ReplaceAllStringFunc(s.Text, escape)
		s.sql = escape(s.sql)
	}
}
