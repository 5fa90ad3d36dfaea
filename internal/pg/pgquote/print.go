package pgquote

import (
	"regexp"
	"strings"
	"unicode"
)

// token matches a name in quotes, a string constant, or a word. A word keeps its apostrophe, so SQL may stand in a sentence.
// Dollar quotes are not matched: what we put into them is code.
var token = regexp.MustCompile(`(?s)(?:U&)?(?:"[^"]*")+|E'(?:[^'\\]|\\.|'')*'|(?:'[^']*')+|[\w$[:^ascii:]]+'?`)

// Printable returns the same statements with escapes for the control characters in names and constants. A line break in a name then ends
// no line, and a terminal gets no command. It also covers names that the server has quoted.
func Printable(sql string) string { return rewrite(sql, isControl) }

// ASCII is Printable, with escapes for all other characters outside ASCII too. The statements then run in every client_encoding, but not in
// a SQL_ASCII database.
func ASCII(sql string) string {
	return rewrite(sql, func(r rune) bool { return isControl(r) || r > unicode.MaxASCII })
}

// rewrite escapes the matching characters in quoted names and constants, which become U&"…" and E'…' for that. Characters outside quotes stay.
func rewrite(sql string, matches func(rune) bool) string {
	if !strings.ContainsFunc(sql, matches) {
		return sql
	}
	return token.ReplaceAllStringFunc(sql, func(t string) string {
		switch {
		case !strings.ContainsFunc(t, matches):
			return t
		case t[0] == '"':
			t = "U&" + strings.ReplaceAll(t, `\`, `\\`)
		case t[0] == '\'':
			t = "E" + strings.ReplaceAll(t, `\`, `\\`)
		}
		switch {
		case strings.HasPrefix(t, `U&"`):
			return escape(t, matches, `\%04X`, `\+%06X`)
		case strings.HasPrefix(t, "E'"):
			return escape(t, matches, `\u%04X`, `\U%08X`)
		}
		return t
	})
}

// misleading matches a quoted name with a semicolon, the start of a comment, or the escape of a control character.
var misleading = regexp.MustCompile(`^(U&)?".*(;|--|\\00[01])`)

// SetOff ends the line after each name that could be read as the end of the statement, so that a reader sees where the name ends.
func SetOff(sql string) string {
	var b strings.Builder
	from := 0
	for _, at := range token.FindAllStringIndex(sql, -1) {
		if misleading.MatchString(sql[at[0]:at[1]]) && strings.HasPrefix(sql[at[1]:], " ") {
			b.WriteString(sql[from:at[1]] + "\n")
			from = at[1] + len(" ")
		}
	}
	return b.String() + sql[from:]
}

// Cut is strings.Cut for a separator outside names and constants.
func Cut(sql, separator string) (before, after string, found bool) {
	masked := token.ReplaceAllStringFunc(sql, func(t string) string {
		if strings.ContainsAny(t, `"'`) {
			return strings.Repeat("_", len(t))
		}
		return t
	})
	if i := strings.Index(masked, separator); i >= 0 {
		return sql[:i], sql[i+len(separator):], true
	}
	return sql, "", false
}

// Lines returns the lines of SetOff as words, between which a line may be broken. With byStatement, each statement begins a line, also in
// a block. sql must be Printable, and have no comment.
func Lines(sql string, byStatement bool) (lines [][]string) {
	if byStatement {
		sql = strings.Join(split(sql, "; "), ";\n")
	}
	for line := range strings.SplitSeq(SetOff(sql), "\n") {
		lines = append(lines, split(line, " "))
	}
	return lines
}

// split is strings.Split for a separator outside names and constants. The separator must not be empty.
func split(sql, separator string) (parts []string) {
	for found := true; found; {
		var part string
		part, sql, found = Cut(sql, separator)
		parts = append(parts, part)
	}
	return parts
}
