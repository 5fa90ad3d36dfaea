// Package screen prints the result of a command for a person: the verdict, then the facts, then one next step. Every text is escaped.
//
// A terminal gets colours, indentation and wrapped lines. A pipe gets one plain line for each statement, which begins with its label.
package screen

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rivo/uniseg"
	"golang.org/x/term"
)

// Tone is a colour or a weight. Its value is the parameter of the terminal's control sequence.
type Tone string

// The tones.
const (
	Plain    Tone = ""
	Good     Tone = "32"
	Doubtful Tone = "33"
	Bad      Tone = "31"
	strong   Tone = "1"
	faint    Tone = "2"
)

// Screen is standard output or standard error. Only Warn and Labelled may be called concurrently.
type Screen struct {
	to       io.Writer
	width    int  // 0 in a pipe
	controls bool // the terminal understands control sequences
	colours  bool
	progress *Progress
	block    block // that was printed last
	err      error
	// doneHeading is printed before the next step that is done.
	doneHeading string
}

// block is a kind of lines. A blank line separates blocks.
type block int

const (
	nothing block = iota
	verdict
	details
	remarks
)

// Lines are wrapped between these widths. A terminal that does not tell its width gets usualWidth.
const (
	leastWidth = 40
	usualWidth = 80
	mostWidth  = 120
)

// New returns the two screens of a command, and its progress line, which neither of them prints into.
func New(stdout, stderr io.Writer) (out, errs *Screen, progress *Progress) {
	progress = &Progress{}
	progress.screen = newScreen(stderr, progress)
	return newScreen(stdout, progress), progress.screen, progress
}

func newScreen(w io.Writer, progress *Progress) *Screen {
	s := &Screen{to: w, progress: progress}
	if f := terminal(w); f != nil {
		width, _, _ := term.GetSize(int(f.Fd())) // 0 after an error
		s.to, s.width, s.controls = f, max(cmp.Or(width, usualWidth), leastWidth), os.Getenv("TERM") != "dumb"
		s.colours = s.controls && os.Getenv("NO_COLOR") == ""
	}
	return s
}

// IsTerminal reports whether the screen is laid out for a terminal. One from WithFooter is, even in a pipe.
func (s *Screen) IsTerminal() bool { return s.width > 0 }

// Err returns the first error of a write.
func (s *Screen) Err() error {
	s.progress.mu.Lock()
	defer s.progress.mu.Unlock()
	return s.err
}

// Clear empties a terminal for the next result.
func (s *Screen) Clear() {
	if s.controls {
		s.write("\x1b[H\x1b[2J")
		s.block = nothing
	}
	s.begin(nothing)
}

// Verdict prints a sentence that says how it went. label, such as OK, may be empty.
func (s *Screen) Verdict(tone Tone, label, text string) {
	s.begin(verdict)
	if label == "" {
		s.write(s.paint(cmp.Or(tone, strong), s.wrap(text, 0)) + "\n")
		return
	}
	s.write(s.paint(tone, label) + "  " + s.paint(strong, s.wrap(text, len(label)+2)) + "\n")
}

// Say prints a sentence. It continues the verdict, or else begins a paragraph.
func (s *Screen) Say(format string, args ...any) {
	if s.block != verdict {
		s.begin(remarks)
	}
	s.write(s.wrap(fmt.Sprintf(format, args...), 0) + "\n")
}

// Heading begins a block of items or facts.
func (s *Screen) Heading(text string) {
	s.begin(nothing)
	s.block = details
	s.write(s.paint(strong, s.wrap(text, 0)) + "\n")
}

// HeadingOfDone sets a heading that the next Done prints first. An earlier one that is not printed yet stays.
func (s *Screen) HeadingOfDone(text string) { s.doneHeading = cmp.Or(s.doneHeading, text) }

// Item prints an item of a list after its mark, such as "-" or "1.".
func (s *Screen) Item(mark, text string) {
	s.begin(details)
	s.Labelled(Plain, "  "+mark+" ", text)
}

// Done prints a step that has succeeded.
func (s *Screen) Done(format string, args ...any) {
	if s.doneHeading != "" {
		s.Heading(s.doneHeading)
		s.doneHeading = ""
	}
	s.begin(details)
	mark := ""
	if s.IsTerminal() {
		mark = "  ✓ "
	}
	s.Labelled(Good, mark, fmt.Sprintf(format, args...))
}

// Warn prints a warning.
func (s *Screen) Warn(text string) { s.Labelled(Doubtful, "warning: ", text) }

// Labelled prints a text after a label, and wraps it beside the label. It escapes the text.
func (s *Screen) Labelled(tone Tone, label, text string) {
	s.write(s.paint(tone, label) + s.wrap(text, uniseg.StringWidth(label)) + "\n")
}

// Quote prints a line of another process beside a bar, and wraps it beside its label.
func (s *Screen) Quote(tone Tone, label, text string) {
	const bar = "  │ "
	margin := strings.Repeat(" ", uniseg.StringWidth(bar))
	wrapped := margin + label + s.wrap(text, uniseg.StringWidth(bar+label))
	for line := range strings.SplitSeq(wrapped, "\n") {
		s.write(s.paint(tone, bar) + line[len(margin):] + "\n")
	}
}

// Exact prints a text that may be copied, such as a command or SQL. It is not wrapped, and keeps its line breaks, so the caller escapes those
// of names.
func (s *Screen) Exact(tone Tone, label, text string) {
	s.write(s.paint(tone, label) + withoutCommands(text) + "\n")
}

// Next prints the step that the user should take, unless text is empty.
func (s *Screen) Next(text string) {
	if text == "" {
		return
	}
	if s.block != verdict {
		s.begin(remarks)
	}
	s.Advice(strong, "Next: ", InLine(text))
}

// Break begins a block of labelled lines.
func (s *Screen) Break() {
	s.begin(nothing)
	s.block = details
}

func (s *Screen) begin(b block) {
	if s.block != nothing && s.block != b {
		s.write("\n")
	}
	s.block = b
}

func (s *Screen) write(text string) {
	s.progress.mu.Lock()
	defer s.progress.mu.Unlock()
	s.progress.erase()
	if _, err := io.WriteString(s.to, text); s.err == nil {
		s.err = err
	}
}

// paint colours a text, without the spaces around it.
func (s *Screen) paint(tone Tone, text string) string {
	core := strings.TrimSpace(text)
	if !s.colours || tone == Plain || core == "" {
		return text
	}
	return strings.Replace(text, core, "\x1b["+string(tone)+"m"+core+"\x1b[0m", 1)
}

// wrap escapes a text that begins in a column. On a terminal, it breaks the text between words, but not inside a command of this program.
func (s *Screen) wrap(text string, column int) string {
	return s.fill(words(InLine(text)), column, column)
}

// fill joins words that begin in a column. On a terminal, it breaks the line between them, and indents the rest.
func (s *Screen) fill(words []string, column, indent int) string {
	if !s.IsTerminal() {
		return strings.Join(words, " ")
	}
	var b strings.Builder
	at := column
	for i, word := range words {
		switch width := uniseg.StringWidth(word); {
		case i == 0:
			at += width
		case at+1+width >= min(s.width, mostWidth):
			b.WriteString("\n" + strings.Repeat(" ", indent))
			at = indent + width
		default:
			b.WriteByte(' ')
			at += 1 + width
		}
		b.WriteString(word)
	}
	return b.String()
}

// words splits a text at the spaces at which a line may end.
func words(text string) (all []string) {
	for word := range strings.SplitSeq(text, " ") {
		if n := len(all); n > 0 && continuesCommand(all[n-1], word) {
			all[n-1] += " " + word
		} else {
			all = append(all, word)
		}
	}
	return all
}

// continuesCommand reports whether word is the subcommand or a flag of the command before it, as in "tidegate recover --yes".
func continuesCommand(before, word string) bool {
	return before == "tidegate" || strings.HasPrefix(word, "--") && strings.HasPrefix(before, "tidegate ")
}
