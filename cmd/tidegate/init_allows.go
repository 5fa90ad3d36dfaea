package main

import (
	"cmp"

	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// addAllowed adds the order of an outbox's events, and each weakness of its table. r may be nil.
func addAllowed(facts *screen.Facts, r *capability.Report) {
	if r == nil {
		return
	}
	facts.AddAll("order", cmp.Or(r.Order.Weakness, r.Order.Text))
	facts.AddAll("verification", r.Verification.Weakness)
	facts.AddAll("recovery", r.Recovery.Weakness)
	if r.Lacking() {
		facts.AddAll("optional fix", "tidegate doctor prints it")
	}
}
