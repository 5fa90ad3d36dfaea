package catalog

import (
	"strings"
	"testing"
)

func TestWhichFixAPublicationNeeds(t *testing.T) {
	for name, tc := range map[string]struct {
		facts              publicationFacts
		fix                string
		remedy             Remedy
		absent, overwrites bool
	}{
		"one that sends the whole table needs none": {facts: publicationFacts{exists: true, sendsAll: true, hasTable: true}},
		"a missing one is created":                  {fix: "CREATE", remedy: Create, absent: true},
		"a missing table is added":                  {facts: publicationFacts{exists: true, sendsAll: true}, fix: "ADD TABLE", remedy: Alter, absent: true},
		"a published parent comes first":            {facts: publicationFacts{parent: "all"}, fix: "name that table"},
		"a disagreement comes before the creation":  {facts: publicationFacts{disagrees: "other"}, fix: "take the table out", overwrites: true},
		"wrong options come before a disagreement":  {facts: publicationFacts{exists: true, disagrees: "other"}, fix: "SET (", remedy: Alter, overwrites: true},
		"a row filter is removed": {
			facts: publicationFacts{exists: true, sendsAll: true, hasTable: true, partial: true}, fix: "DROP TABLE", remedy: Alter, overwrites: true,
		},
	} {
		var m Membership
		m.findProblem(tc.facts, "pub", "public.t", 17)
		rightFix := strings.Contains(m.Fix, tc.fix) && (m.Fix == "") == (tc.fix == "")
		if !rightFix || m.Remedy != tc.remedy || m.Absent != tc.absent || m.Overwrites != tc.overwrites {
			t.Errorf("%s: got %+v", name, m)
		}
	}
}
