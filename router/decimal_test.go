package router

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

func TestDecimalCellCountsOnlyWhereNoOtherIsKnown(t *testing.T) {
	const here, nearby = "613036919435034623", "613036919439228927" // berlinCell and nearbyCell
	const everywhere = "$all.$all.$all.$all.$all.$all.$all.$all.$all"
	gone := &geometry.Feature{Status: geometry.StatusMissing}
	goneFromBerlin := &geometry.Feature{Status: geometry.StatusMissing, Previous: berlin(t)}
	for name, c := range map[string]struct {
		subject, key, before string
		g                    *geometry.Feature
		now, left            string
	}{
		"deleted":                   {"geo.{h3}", nearby, "", gone, "geo." + nearbyH3, ""},
		"deleted, both keys":        {"geo.{h3}", nearby, nearby, gone, "geo." + nearbyH3, ""},
		"deleted, previous key":     {"geo.{h3}", "", nearby, gone, "geo." + nearbyH3, ""},
		"not looked up":             {"geo.{routing_key}.{h3}", nearby, "", nil, "geo." + nearby + "." + nearbyH3, ""},
		"moved":                     {"geo.{h3}", here, nearby, berlin(t), "geo." + berlinH3, "geo." + nearbyH3},
		"moved, and deleted since":  {"geo.{h3}", here, nearby, gone, "geo." + berlinH3, "geo." + nearbyH3},
		"geometry wins":             {"geo.{h3}", nearby, nearby, berlin(t), "geo." + berlinH3, ""},
		"previous geometry wins":    {"geo.{h3}", nearby, nearby, goneFromBerlin, "geo." + berlinH3, ""},
		"hexadecimal previous wins": {"geo.{h3}", nearby, berlinCell, gone, "geo." + berlinH3, ""},
		"numbers that are no cells": {"geo.{h3}", "123456789012345678", "42", gone, "geo." + everywhere, ""},
	} {
		t.Run(name, func(t *testing.T) {
			ev := move()
			ev.RoutingKey, ev.PreviousKey = []byte(c.key), []byte(c.before)
			r := newRoute(t, featureOutbox, c.subject)
			now := fill(t, r, ev, c.g)
			var left event.Message
			if _, err := r.Left(&left, now, ev, c.g); err != nil || now.Subject != c.now || left.Subject != c.left {
				t.Errorf("subject %s, previous subject %q, %v", now.Subject, left.Subject, err)
			}
		})
	}
}
