package missing

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// SumAlike adds up the results of tables that differ only in their numbers, for a person to read. The Table of a sum names its tables, those with
// the most faults first. A table that counts something which the others do not, such as a missing row, stays apart.
func SumAlike(tables []Counts, names *units.Tables) (sums []Counts) {
	for _, alike := range units.Group(tables, shapeOf) {
		slices.SortStableFunc(alike, func(a, b Counts) int { return cmp.Compare(b.faults(), a.faults()) })
		sum := Counts{Table: units.NameTables(names, alike, func(c Counts) string { return c.Table }), Stream: alike[0].Stream}
		for i := range alike {
			sum.Add(&alike[i])
		}
		sums = append(sums, sum)
	}
	return sums
}

// shapeOf returns a result without its table, and with 1 for each number that is not zero.
func shapeOf(c Counts) Counts {
	c.Table = ""
	for _, n := range c.numbers() {
		*n = min(*n, 1)
	}
	return c
}
