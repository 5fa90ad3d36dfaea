// Package short cuts text to the room that a message has for it.
package short

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Text returns text with at most n characters. An ellipsis shows that some are missing.
func Text(text string, n int) string {
	if utf8.RuneCountInString(text) <= n {
		return text
	}
	return string([]rune(text)[:n-1]) + "…"
}

// Line is Text for a line of printable characters. A space replaces other characters between them, and ? replaces what is not UTF-8.
func Line(text string, n int) string {
	printable := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return !unicode.IsGraphic(r) })
	return Text(strings.Join(printable, " "), n)
}
