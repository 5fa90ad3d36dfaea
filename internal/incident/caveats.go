package incident

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// frame is the text of a cost or a step around its subject.
type frame struct{ before, after string }

func (f frame) cost(kind, table string, rows int64) Cost {
	c := Cost{Kind: kind, Table: table, Rows: rows, frame: f}
	c.What = f.before + c.subject() + f.after
	return c
}

// subject names the table, with the number of rows if that is known.
func (c Cost) subject() string {
	if c.Rows == 0 {
		return c.Table
	}
	return units.Rows(c.Rows) + " of " + c.Table
}

// Caveats returns the texts of costs. Those that differ only in the table and its number of rows become one.
func Caveats(costs []Cost, names *units.Tables) (texts []string) {
	type form struct {
		frame
		singular bool
	}
	formOf := func(c Cost) form { return form{c.frame, c.Rows == 1} }
	unsaid := map[form][]Cost{}
	for _, c := range costs {
		unsaid[formOf(c)] = append(unsaid[formOf(c)], c)
	}

	for _, c := range costs {
		alike, isUnsaid := unsaid[formOf(c)]
		fewSingulars := c.Rows == 1 && isUnsaid && len(alike) <= 2
		if c.frame == (frame{}) || fewSingulars {
			texts = append(texts, c.What)
		} else if isUnsaid {
			texts = append(texts, c.frame.before+subjectOf(alike, names)+c.frame.after)
			delete(unsaid, formOf(c))
		}
	}
	return texts
}

// subjectOf names the tables of costs that share a text. If it leaves names out, it adds up the rows, and names the tables with the most.
func subjectOf(alike []Cost, names *units.Tables) string {
	tableOf := func(c Cost) string { return c.Table }
	if alike[0].Rows == 1 {
		return "1 row of each of " + units.NameTables(names, alike, tableOf)
	}

	var subjects []string
	var rows int64
	for _, c := range alike {
		subjects = append(subjects, c.subject())
		rows += c.Rows
	}
	partlyCounted := rows > 0 && slices.ContainsFunc(alike, func(c Cost) bool { return c.Rows == 0 })
	if partlyCounted || !names.Shortens(len(alike)) {
		return units.List(subjects)
	}

	slices.SortStableFunc(alike, func(a, b Cost) int { return cmp.Compare(b.Rows, a.Rows) })
	return Cost{Table: units.NameTables(names, alike, tableOf), Rows: rows}.subject()
}
