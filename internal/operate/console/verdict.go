package console

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// verdict is whether events are being published, and if not, what to do.
type verdict struct {
	Level    level     `json:"level"`
	Title    string    `json:"title"`
	Findings []finding `json:"findings"` // the most urgent first
}

type level string

const (
	isOK level = "ok"
	warn level = "warn"
	bad  level = "bad"
)

type finding struct {
	Level level  `json:"level"`
	Title string `json:"title"`
	Why   string `json:"why"`
	Fixes []fix  `json:"fixes"`
}

// fix is a step against a problem. A command can be run as it is.
type fix struct {
	Kind string `json:"kind"` // command, sql, config or text
	Text string `json:"text"`
}

// differences lists where the console departs from the judgement of tidegate status, by kind of finding.
var differences = map[status.Kind]struct {
	bad  bool                     // regardless of its level
	hide func(*status.Facts) bool // another finding explains it
}{
	status.NoBridge:         {bad: true}, // the console was told where the bridge is
	status.PostgresDown:     {bad: true}, // the console cannot work without it
	status.Drift:            {bad: true},
	status.SlotMissing:      {bad: true, hide: func(f *status.Facts) bool { return f.Bridge == nil }},
	status.Problem:          {hide: serverIsDown},
	status.Restriction:      {hide: serverIsDown},
	status.StreamUnreadable: {hide: serverIsDown},
}

func serverIsDown(f *status.Facts) bool { return f.NATSErr != nil || f.PostgresErr != nil }

// verdictOf returns the findings of package status, as the page shows them.
func verdictOf(f *status.Facts) verdict {
	all := []finding{}
	for _, found := range status.Judge(f) {
		d := differences[found.Kind]
		if found.Level == slotmonitor.OK && !d.bad || d.hide != nil && d.hide(f) {
			continue
		}
		shown := finding{warn, found.Title, found.Why, []fix{}}
		if d.bad || found.Level.Bad() {
			shown.Level = bad
		}
		if found.Hint != "" {
			shown.Fixes = append(shown.Fixes, fix{"text", found.Hint})
		}
		if found.Command != "" {
			shown.Fixes = append(shown.Fixes, fix{"command", found.Command})
		}
		all = append(all, shown)
	}
	slices.SortStableFunc(all, func(a, b finding) int { return cmp.Compare(a.Level, b.Level) }) // bad is before warn
	switch {
	case len(all) > 0:
		return verdict{all[0].Level, all[0].Title, all}
	case f.Bridge.Role == string(health.RoleStandby):
		return verdict{isOK, "This bridge stands by, and another one publishes", all}
	}
	return verdict{isOK, "Events are being published", all}
}
