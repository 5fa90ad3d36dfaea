package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// printConsumersInTrouble names the worst consumers.
func printConsumersInTrouble(out *screen.Screen, d *consumers.Digest) {
	for _, c := range d.Worst {
		tone := screen.Doubtful
		if c.Level == consumers.Critical {
			tone = screen.Bad
		}
		text := fmt.Sprintf("Consumer %s: %s.", c.Name, c.Problem)
		out.Verdict(tone, strings.ToUpper(string(c.Level)), screen.InLine(text))
	}
}

// addConsumers adds how many consumers are in trouble, or that some cannot be seen. The digest is the bridge's last look, so a grant
// that was made since then does not show yet.
func addConsumers(facts *screen.Facts, d *consumers.Digest) {
	unknown := "was not known when the bridge last checked, " + age(time.Since(d.At)) + " ago; tidegate consumers checks it again"
	if d.InTrouble == 0 {
		if d.Incomplete {
			facts.Add("consumers", "the state of some %s", unknown)
		}
		return
	}
	facts.Add("consumers", "%d of %d in trouble, which does not change the bridge's level", d.InTrouble, d.Total)
	if d.Incomplete {
		facts.Add("", "the state of others %s", unknown)
	}
}
