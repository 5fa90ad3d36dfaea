package screen

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// Guard escapes what goes to a terminal without a Screen, such as JSON, so that no value can send it a command. A pipe or a file gets every byte.
func Guard(w io.Writer) io.Writer {
	if !IsTerminal(w) {
		return w
	}
	return Escape(w)
}

// Escape returns a writer that escapes control characters, except newlines and tabs. JSON keeps its values.
func Escape(w io.Writer) io.Writer { return escaped{w} }

type escaped struct{ to io.Writer }

func (e escaped) Write(text []byte) (int, error) {
	if bytes.IndexFunc(text, isCommand) < 0 {
		return e.to.Write(text)
	}
	if _, err := io.WriteString(e.to, withoutCommands(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

func withoutCommands(text string) string {
	var safe []byte
	for len(text) > 0 {
		r, n := utf8.DecodeRuneInString(text)
		if isCommand(r) {
			safe = fmt.Appendf(safe, `\u%04x`, r)
		} else {
			safe = append(safe, text[:n]...)
		}
		text = text[n:]
	}
	return string(safe)
}

func isCommand(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }

// IsTerminal reports whether a reader or a writer is a terminal.
func IsTerminal(stream any) bool { return terminal(stream) != nil }

func terminal(stream any) *os.File {
	if e, ok := stream.(escaped); ok {
		stream = e.to
	}
	if f, ok := stream.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// Printable returns a value as one line of text. It escapes what is not UTF-8 or not printable, including newlines and tabs. Backslashes are
// doubled then, so that the value can be told from one that has the escapes in it.
func Printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, isHidden) {
		return text
	}
	return escape(text, func(r rune) bool { return isHidden(r) || r == '\\' })
}

func isHidden(r rune) bool { return !unicode.IsPrint(r) }

// InLine escapes the control characters of a sentence. After a line break, a name could pass for a line of the program.
func InLine(text string) string {
	return escape(text, func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control) })
}

func escape(text string, matches func(rune) bool) string {
	var b strings.Builder
	for len(text) > 0 {
		r, n := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case matches(r):
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		default:
			b.WriteRune(r)
		}
		text = text[n:]
	}
	return b.String()
}
