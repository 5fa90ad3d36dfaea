package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// guarded escapes what goes to a terminal, so that no value of a row or message can send it a command. A pipe or a file gets every byte.
func guarded(w io.Writer) io.Writer {
	if terminal(w) == nil {
		return w
	}
	return escaped{w}
}

// escaped writes text with its control characters escaped, except newlines and tabs.
type escaped struct{ to io.Writer }

func (e escaped) Write(text []byte) (int, error) {
	if bytes.IndexFunc(text, isCommand) < 0 {
		return e.to.Write(text)
	}
	var safe []byte
	for rest := text; len(rest) > 0; {
		r, n := utf8.DecodeRune(rest)
		if isCommand(r) {
			safe = fmt.Appendf(safe, `\u%04x`, r) // valid in JSON too
		} else {
			safe = append(safe, rest[:n]...)
		}
		rest = rest[n:]
	}
	if _, err := e.to.Write(safe); err != nil {
		return 0, err
	}
	return len(text), nil
}

func isCommand(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }

// terminal returns the terminal that w writes to, for the program's own control sequences, or nil if w is not a terminal.
func terminal(w io.Writer) io.Writer {
	if e, ok := w.(escaped); ok {
		w = e.to
	}
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			return f
		}
	}
	return nil
}

// printable returns a value as one line of text. It escapes what is not UTF-8 or not printable, including newlines and tabs.
func printable(text []byte) string {
	if utf8.Valid(text) && strings.IndexFunc(string(text), func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return string(text)
	}
	var b strings.Builder
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case unicode.IsPrint(r) && r != '\\':
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
		text = text[n:]
	}
	return b.String()
}
