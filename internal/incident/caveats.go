package incident

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// frame is the text of a cost around its subject.
type frame struct{ before, after string }

func (f frame) cost(kind, table string, rows int64) Cost {
	c := Cost{Kind: kind, Table: table, Rows: rows}
	c.What = f.before + c.subject() + f.after
	if rows != 1 { // a text in the singular does not fit a list
		c.frame = f
	}
	return c
}

// subject names the table, with the number of rows if that is known.
func (c Cost) subject() string {
	if c.Rows == 0 {
		return c.Table
	}
	return units.Rows(c.Rows) + " of " + c.Table
}

// Caveats returns the texts of costs. Those that differ only in the table and its number of rows become one, which names each table.
func Caveats(costs []Cost) (texts []string) {
	unsaid := map[frame][]string{}
	for _, c := range costs {
		unsaid[c.frame] = append(unsaid[c.frame], c.subject())
	}

	for _, c := range costs {
		if c.frame == (frame{}) {
			texts = append(texts, c.What)
		} else if subjects, ok := unsaid[c.frame]; ok {
			texts = append(texts, c.frame.before+enumerate(subjects)+c.frame.after)
			delete(unsaid, c.frame)
		}
	}
	return texts
}

// enumerate returns "a, b and c".
func enumerate(items []string) string {
	last := len(items) - 1
	if last < 1 {
		return strings.Join(items, "")
	}
	return strings.Join(items[:last], ", ") + " and " + items[last]
}
