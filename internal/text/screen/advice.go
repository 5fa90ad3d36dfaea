package screen

import (
	"regexp"
	"strings"

	"github.com/rivo/uniseg"
)

var (
	// token matches a word. Quotes that begin a word or a value keep their spaces, and a comment runs to the end.
	token = regexp.MustCompile(`(?:--|#) .*|(?:(?:\B|\bE)'[^']*'|"(?:[^"\\]|\\.)*"|"[^"]*"|[^ ])+`)
	// program matches the first word of a command for a shell.
	program = regexp.MustCompile(`^(tidegate|nats|nsc|psql|apt-get|make|kubectl|patronictl|chmod|sudo)$`)
	// arguments matches what tells a command from a sentence about one.
	arguments = regexp.MustCompile(`^nats |^(\S+ ){1,4}\S+$| [|>'] ?| -\S+ \S*[^a-z ,.;]`)
)

// Advice prints a text after a label, and keeps its line breaks. A terminal gets it wrapped between words, but not within quotes or a
// command, so that SQL and commands can still be copied.
func (s *Screen) Advice(tone Tone, label, text string) {
	if s.IsTerminal() {
		lines, column := strings.Split(withoutCommands(text), "\n"), uniseg.StringWidth(label)
		for i, line := range lines {
			lines[i], column = s.fold(line, column, 6), 0
		}
		text = strings.Join(lines, "\n")
	}
	s.Exact(tone, label, text)
}

// Instruction prints a sentence after a label, and escapes it. A terminal gets it wrapped beside the label, but not within quotes or a command.
func (s *Screen) Instruction(label, text string) {
	text = InLine(text)
	if column := uniseg.StringWidth(label); s.IsTerminal() {
		text = s.fold(text, column, column)
	}
	s.Exact(Plain, label, text)
}

// Code prints lines of words that may be copied, such as SQL, beside a label. A terminal gets long lines wrapped. A word is never broken,
// even if it has spaces.
func (s *Screen) Code(label string, lines [][]string) {
	column := uniseg.StringWidth(label)
	for _, words := range lines {
		s.Exact(Plain, label, s.fill(words, column, column+2))
		label = strings.Repeat(" ", column)
	}
}

// fold breaks a line that begins in a column, and indents the rest.
func (s *Screen) fold(line string, column, indent int) string {
	var b strings.Builder
	width, end := min(s.width, mostWidth), 0
	for _, span := range unbroken(line, width-indent) {
		piece := line[end:span[1]]
		if end > 0 && column+uniseg.StringWidth(piece) >= width {
			b.WriteString("\n" + strings.Repeat(" ", indent))
			piece, column = line[span[0]:span[1]], indent
		}
		b.WriteString(piece)
		column, end = column+uniseg.StringWidth(piece), span[1]
	}
	return b.String()
}

// unbroken returns the parts of a line between which it may be broken. A command reaches to the end of its clause.
// Each span is a pair of byte offsets. A clause that begins with a program's name stays whole if it is shorter than room, or has arguments.
// Otherwise it counts as a sentence, and may be broken.
func unbroken(line string, room int) (spans [][]int) {
	tokens := token.FindAllStringIndex(line, -1)
	for i := 0; i < len(tokens); i++ {
		from, last := tokens[i][0], i
		if program.MatchString(line[from:tokens[i][1]]) {
			for last+1 < len(tokens) && !strings.ContainsRune(",.;:", rune(line[tokens[last][1]-1])) {
				last++
			}
		}
		clause := line[from:tokens[last][1]]
		if len(clause) < room || arguments.MatchString(clause) {
			i = last
		}
		spans = append(spans, []int{from, tokens[i][1]})
	}
	return spans
}

// continued matches a line break within a paragraph.
var continued = regexp.MustCompile(`(\S)\n([^\s-]|--)`)

// Help prints the description of a command, and its usage. A terminal gets the paragraphs and the lists wrapped to its width.
func (s *Screen) Help(description, usage string) {
	if !s.IsTerminal() {
		s.write(description + "\n\n" + usage)
		return
	}
	examples := false
	for line := range strings.Lines(continued.ReplaceAllString(description, "$1 $2") + "\n\n" + usage) {
		line = strings.TrimRight(line, " \n")
		examples = line == "Examples:" || examples && line != ""
		column := 0
		if gap := strings.LastIndex(line, "  "); gap >= 0 {
			column = gap + 2
		}
		if examples {
			s.write(s.foldExample(line) + "\n")
		} else {
			s.write(line[:column] + s.wrap(line[column:], column) + "\n")
		}
	}
}

// foldExample continues a long command on the next line, as a shell reads it.
func (s *Screen) foldExample(line string) string {
	if len(line) < s.width || strings.Contains(line, "#") {
		return line
	}
	at := strings.LastIndex(line[:s.width-2], " --")
	if strings.TrimSpace(line[:max(at, 0)]) == "" {
		return line
	}
	return line[:at] + " \\\n" + s.foldExample("     "+line[at:])
}
