package screen

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rivo/uniseg"
)

// Facts are labels with their values. A fact without a label continues the one above it.
type Facts []fact

type fact struct {
	label, value string
	exact        bool
}

// Add adds a fact, unless its value is empty.
func (f *Facts) Add(label, format string, args ...any) {
	if value := fmt.Sprintf(format, args...); value != "" {
		*f = append(*f, fact{label: label, value: value})
	}
}

// AddAll adds values that share a label.
func (f *Facts) AddAll(label string, values ...string) {
	for _, value := range values {
		if value != "" {
			f.Add(label, "%s", value)
			label = ""
		}
	}
}

// AddValue adds a value of the user's data, even an empty one. It is made Printable, and not wrapped.
func (f *Facts) AddValue(label, value string) { *f = append(*f, fact{label, Printable(value), true}) }

// Facts prints facts in two columns. Those below a heading are indented in a pipe too.
func (s *Screen) Facts(heading string, facts Facts) {
	indent := ""
	if s.IsTerminal() || heading != "" {
		indent = "  "
	}
	if heading != "" {
		s.Heading(heading)
	} else if len(facts) > 0 {
		s.Break()
	}
	width := 0
	for _, f := range facts {
		width = max(width, len(f.label))
	}
	for _, f := range facts {
		if label := indent + pad(f.label, width+2); f.exact {
			s.Exact(faint, label, f.value)
		} else {
			s.Labelled(faint, label, f.value)
		}
	}
}

// Table prints rows below their header. On a terminal that is too narrow, the last column gets lines of its own.
// Each row must have as many cells as the header. The cells are escaped, and the header is not.
func (s *Screen) Table(header []string, rows [][]string) {
	s.Break()
	all, widths := [][]string{header}, make([]int, len(header))
	for _, row := range rows {
		row = slices.Clone(row)
		for i := range row {
			row[i] = InLine(row[i])
		}
		all = append(all, row)
	}
	for _, row := range all {
		for i, cell := range row {
			widths[i] = max(widths[i], uniseg.StringWidth(cell)+2)
		}
	}

	total, columns := -2, len(header) // each width includes a gap of 2, which the last column lacks
	for _, width := range widths {
		total += width
	}
	if s.IsTerminal() && total > s.width {
		columns--
	}

	for n, row := range all {
		var line strings.Builder
		for i, cell := range row[:columns] {
			line.WriteString(pad(cell, widths[i]))
		}
		text := strings.TrimRight(line.String(), " ")
		if n == 0 {
			text = s.paint(faint, text)
		}
		s.write(text + "\n")
		if n > 0 && columns < len(row) && row[columns] != "" {
			s.Labelled(faint, "    "+strings.ToLower(header[columns])+": ", row[columns])
		}
	}
}

func pad(text string, width int) string {
	return text + strings.Repeat(" ", max(0, width-uniseg.StringWidth(text)))
}
