package console

import (
	"github.com/tidegate-cdc/tidegate/internal/condition"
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
	Tab   string `json:"tab,omitempty"` // the page links to it
}

// fix is a step against a problem. A command can be run as it is.
type fix struct {
	Kind string `json:"kind"` // command, sql, config or text
	Text string `json:"text"`
}

// levelOf returns the level that a finding has on the page.
func levelOf(found *condition.Finding) level {
	if found.IsGrave() {
		return bad
	}
	return warn
}

// verdictOf returns the findings of package condition, as the page shows them.
func verdictOf(f *condition.Facts) verdict {
	all := []finding{}
	for _, found := range condition.Shown(f) {
		shown := finding{levelOf(&found), found.Title, found.Why, []fix{}, found.Tab}
		if found.Hint != "" {
			shown.Fixes = append(shown.Fixes, fix{"text", found.Hint})
		}
		if found.Command != "" && found.Tab == "" {
			shown.Fixes = append(shown.Fixes, fix{"command", found.Command})
		}
		all = append(all, shown)
	}
	if len(all) == 0 {
		return verdict{isOK, condition.Healthy(f), all}
	}
	return verdict{all[0].Level, all[0].Title, all}
}

// judgeParts gives each part the level and the title of its worst finding, even of one that the verdict hides. A part that is not up
// keeps its text, which names the cause.
func (s *statusJSON) judgeParts(f *condition.Facts) {
	s.Postgres.Level, s.Bridge.Level, s.NATS.Level = isOK, isOK, isOK
	parts := [...]*partJSON{condition.Postgres: &s.Postgres, condition.Bridge: &s.Bridge.partJSON, condition.NATS: &s.NATS.partJSON}
	for _, found := range condition.BySeverity(f) {
		part := parts[found.Part()]
		if part.Level != isOK {
			continue
		}
		if part.Level = levelOf(&found); part.Up {
			part.Text = found.Title
		}
	}
}
