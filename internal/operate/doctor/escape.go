package doctor

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// sqlInAdvice matches from the first statement in a sentence to its end, or to a command for the shell.
var sqlInAdvice = regexp.MustCompile(`(?s)\b(?:ALTER|CREATE|DROP|GRANT|DO|COMMENT) [A-Z$].*?(?:$|run tidegate )`)

// escape writes the SQL of a step so that it stays on one line, and runs whatever the client_encoding of psql is.
func (f *Facts) escape(s *Step) {
	escape := pgquote.Printable
	if f.sql != nil && f.sql.PgConn().ParameterStatus("server_encoding") != "SQL_ASCII" {
		escape = pgquote.ASCII
	}
	if s.Kind == SQL {
		s.Text = escape(s.Text)
	} else if s.Kind == Do {
		s.Text = sqlInAdvice.ReplaceAllStringFunc(s.Text, escape)
	}
}

// inLine escapes the control characters of names in a sentence. After a line break, a name could pass for a fix.
func inLine(text string) string {
	var b strings.Builder
	for {
		i := strings.IndexFunc(text, unicode.IsControl)
		if i < 0 {
			return b.String() + text
		}
		r, n := utf8.DecodeRuneInString(text[i:])
		b.WriteString(text[:i] + strings.Trim(strconv.QuoteRune(r), "'"))
		text = text[i+n:]
	}
}
