// Package pgquote writes names and values as SQL. No other package quotes for SQL. It needs only the standard library.
package pgquote

import (
	"fmt"
	"regexp"
	"strings"
)

// ScriptHead is the first statement of a script. Without it, psql reads the script in the encoding of the database or the terminal. A SQL_ASCII
// database converts nothing, and so gets the same bytes as from the bridge.
const ScriptHead = "SET client_encoding = 'UTF8';\n"

// Ident returns a name in double quotes. Several names are joined with dots. Types such as regclass read the result too.
func Ident(names ...string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = `"` + strings.ReplaceAll(strings.ReplaceAll(name, "\x00", ""), `"`, `""`) + `"`
	}
	return strings.Join(quoted, ".")
}

// Idents returns names as a list with commas.
func Idents(names ...string) string {
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = Ident(name)
	}
	return strings.Join(quoted, ", ")
}

// Table is Ident for schema.table. The first dot ends the schema.
func Table(name string) string { return Ident(strings.SplitN(name, ".", 2)...) }

// Literal returns a string constant of one line, for either setting of standard_conforming_strings.
func Literal(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return r == '\\' || isControl(r) }) {
		return Escaped(text)
	}
	return Standard(text)
}

// strayByte is how package stray writes a byte that has no Unicode equivalent.
var strayByte = regexp.MustCompile(`\x00([89A-F][0-9A-F])`)

// Escaped is Literal, always in the form E'…'. A stray byte becomes an escape.
func Escaped(text string) string {
	return "E" + escape(strayByte.ReplaceAllString(Standard(strings.ReplaceAll(text, `\`, `\\`)), `\x$1`), isControl, `\x%02x`, "")
}

// Standard returns a string constant for a replication command, whose grammar has no escapes. SQL needs Literal.
func Standard(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// Dollar returns body in dollar quotes. The tag, which may be "", is made longer until the body cannot end them.
func Dollar(tag, body string) string {
	for strings.Contains(body+"$", "$"+tag+"$") {
		tag += "_"
	}
	return "$" + tag + "$" + body + "$" + tag + "$"
}

// Comment returns text as a comment of one line, without the line break that ends it.
func Comment(text string) string {
	return strings.TrimRight("-- "+escape(text, isControl, `\x%02x`, ""), " ")
}

// isControl leaves out the control characters above ASCII, for which a SQL_ASCII database accepts no escape.
func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// escape writes the characters that match in one of two formats: long is for those above U+FFFF. Bytes that are not UTF-8 stay.
func escape(text string, matches func(rune) bool, short, long string) string {
	var b strings.Builder
	from := 0
	for i, r := range text {
		if !matches(r) || !strings.HasPrefix(text[i:], string(r)) {
			continue
		}
		format := short
		if r > 0xffff {
			format = long
		}
		b.WriteString(text[from:i])
		fmt.Fprintf(&b, format, r)
		from = i + len(string(r))
	}
	return b.String() + text[from:]
}
