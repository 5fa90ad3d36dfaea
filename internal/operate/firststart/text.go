package firststart

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Rows returns what the first start does with the rows, as phrases such as "publishes 2 rows". Names and values are those of the database.
func (p *Plan) Rows() []string {
	lines := []string{"publishes " + p.rows(p.Publish, p.exact)}
	add := func(n int64, exact bool, before, after string) {
		if n > 0 {
			lines = append(lines, before+" "+p.rows(n, exact)+" "+after)
		}
	}
	add(p.Skipped, p.exact, "skips", "because of slot.snapshot: skip")
	add(p.NotDue, p.exact, "holds", "until the time in due")
	add(p.Done, false, "skips", "that "+p.mark+" shows as done")
	for _, c := range p.Others {
		add(c.Rows, false, "skips", "whose "+c.Column+" is "+detect.Visible(c.Value))
	}
	add(p.LeftOut, false, "skips", "that the key \"only\" leaves out ("+strings.Join(p.only, ", ")+")")
	if p.Sample > 0 {
		lines = append(lines, fmt.Sprintf("estimates come from a sample of %.2g %% of this large table", p.Sample))
	}
	return lines
}

// Doubts returns a sentence for each column that contradicts the plan.
func (p *Plan) Doubts() (lines []string) {
	for _, c := range p.Disagree {
		if p.mark == "" {
			lines = append(lines, fmt.Sprintf("%s is set in %s that will be published, and no column is configured as the mark", c.Column, p.rows(c.Rows, false)))
		} else {
			lines = append(lines, fmt.Sprintf("%s and %s disagree on %s that will be published: %[1]s says pending, but %[2]s is set", p.mark, c.Column, p.rows(c.Rows, false)))
		}
	}
	for _, c := range p.Others {
		if c.Value == "NULL" {
			lines = append(lines, c.Column+" is NULL in "+p.rows(c.Rows, false)+" that will be skipped: if new rows have NULL, add null to the list published.pending")
		}
	}
	if p.Untimed > 0 {
		lines = append(lines, fmt.Sprintf("%s and %s disagree on %s that will be skipped: %[1]s says done, but %[2]s is not set", p.mark, p.at, p.rows(p.Untimed, false)))
	}
	for _, c := range p.Early {
		lines = append(lines, c.Column+" is in the future in "+p.rows(c.Rows, false)+" that will be published at once")
	}
	return lines
}

func (p *Plan) rows(n int64, exact bool) string {
	if p.Sample > 0 && !exact {
		return "about " + units.Rows(n)
	}
	return units.Rows(n)
}

// IsEmpty reports whether the table has no rows, and the plan nothing else to say.
func (p *Plan) IsEmpty() bool { return p.Publish == 0 && len(p.Rows()) == 1 && len(p.Unused) == 0 }
