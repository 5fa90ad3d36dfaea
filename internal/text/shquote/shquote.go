// Package shquote writes the arguments of commands that are printed for a shell. No other package quotes for a shell.
package shquote

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

var plain = regexp.MustCompile(`^[\w.,:/@+-]+$`)

// Word returns text as one argument, in quotes only if it needs them.
func Word(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return Quoted(text)
}

// Quoted returns text as one argument in quotes, on one line. Unprintable characters need the form $'…' of bash, zsh and POSIX 2024. That
// form has no quote inside, so an older shell also reads one argument.
func Quoted(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	var b strings.Builder
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}
