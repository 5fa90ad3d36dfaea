package main

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// addAllowed adds what an outbox's table allows, and the fix for what it lacks. r may be nil.
func addAllowed(facts *screen.Facts, r *capability.Report) {
	if r == nil {
		return
	}
	facts.AddAll("order", r.Order.Text)
	facts.AddAll("verification", r.Verification.Text)
	facts.AddAll("recovery", r.Recovery.Text)
	if r.Cure == nil {
		return
	}
	label := "optional fix"
	for _, sql := range r.Cure.SQL {
		facts.AddValue(label, pgquote.Printable(sql)+";")
		label = ""
	}
	if r.Cure.OrderBy != "" {
		facts.AddValue(label, "in the file: order_by: "+r.Cure.OrderBy)
		label = ""
	}
	for _, line := range r.Cure.Columns {
		facts.AddValue(label, "in the file, under columns: "+line)
	}
	facts.AddAll(label, r.Cure.Notes...)
	facts.AddAll("caution", sqlcaution.Of(strings.Join(r.Cure.SQL, ";\n")))
}
