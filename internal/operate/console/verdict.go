package console

import (
	"cmp"
	"slices"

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

// hiddenIf says, by kind of finding, when the console hides one because another finding explains it.
var hiddenIf = map[status.Kind]func(*status.Facts) bool{
	status.SlotMissing:       func(f *status.Facts) bool { return f.Bridge == nil && !f.HasCheckpoint },
	status.Problem:           serverIsDown,
	status.BridgeWithoutNATS: serverIsDown,
	status.NoJetStream:       serverIsDown,
	status.NotStored:         serverIsDown,
	status.RowsWait:          serverIsDown,
	status.Restriction:       serverIsDown,
	status.StreamUnreadable:  serverIsDown,
}

func serverIsDown(f *status.Facts) bool { return f.NATSErr != nil || f.PostgresErr != nil }

// levelOf returns the level that a finding has on the page.
func levelOf(found *status.Finding) level {
	switch {
	case found.IsGrave():
		return bad
	case found.Level == slotmonitor.OK:
		return isOK
	}
	return warn
}

// findingsOf returns the findings that are not ok on the page, the worst first.
func findingsOf(f *status.Facts) []status.Finding {
	all := slices.DeleteFunc(status.ByUrgency(f), func(found status.Finding) bool { return levelOf(&found) == isOK })
	slices.SortStableFunc(all, func(a, b status.Finding) int { return cmp.Compare(levelOf(&a), levelOf(&b)) }) // as text, "bad" sorts before "warn"
	return all
}

// Shown returns the findings that the page lists.
func Shown(f *status.Facts) []status.Finding {
	return slices.DeleteFunc(findingsOf(f), func(found status.Finding) bool { return hiddenIf[found.Kind] != nil && hiddenIf[found.Kind](f) })
}

// verdictOf returns the findings of package status, as the page shows them.
func verdictOf(f *status.Facts) verdict {
	all := []finding{}
	for _, found := range Shown(f) {
		shown := finding{levelOf(&found), found.Title, found.Why, []fix{}}
		if found.Hint != "" {
			shown.Fixes = append(shown.Fixes, fix{"text", found.Hint})
		}
		if found.Command != "" {
			shown.Fixes = append(shown.Fixes, fix{"command", found.Command})
		}
		all = append(all, shown)
	}
	if len(all) == 0 {
		return verdict{isOK, status.Healthy(f), all}
	}
	return verdict{all[0].Level, all[0].Title, all}
}

// partOf returns the part that a kind of finding concerns.
func (out *statusJSON) partOf(kind status.Kind) *partJSON {
	switch kind {
	case status.PostgresDown, status.Locked, status.SlotLost, status.SlotUndecodable, status.SlotMissing, status.SlotRetains, status.Drift, status.CaptureFails:
		return &out.Postgres
	case status.GapOpen, status.StreamUnreadable, status.NATSDown, status.NoJetStream, status.NotStored:
		return &out.NATS.partJSON
	default:
		return &out.Bridge.partJSON
	}
}

// judgeParts gives each part the level and the title of its worst finding, even of one that the verdict hides. A part that is not up
// keeps its text, which names the cause.
func (out *statusJSON) judgeParts(f *status.Facts) {
	out.Postgres.Level, out.Bridge.Level, out.NATS.Level = isOK, isOK, isOK
	for _, found := range findingsOf(f) {
		part := out.partOf(found.Kind)
		if part.Level != isOK {
			continue
		}
		if part.Level = levelOf(&found); part.Up {
			part.Text = found.Title
		}
	}
}
