package deploy_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/operate/monitor"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const judgesFile = "testdata/judges.txt"

// derived is an incident that is not recorded, but added to the quiet recording of a slot.
type derived struct {
	name, process string
	series        map[string]string
	alter         func(*monitor.Check)
}

var derivedIncidents = []derived{
	{
		"other-slot-near-limit", "monitor",
		map[string]string{
			`tidegate_slot_own{slot="other"}`: "0", `tidegate_slot_used_ratio{slot="other"}`: "0.83", `tidegate_slot_retained_bytes{slot="other"}`: "87031808",
		},
		func(c *monitor.Check) {
			c.Slots = append(c.Slots, slotmonitor.Report{
				Slot: "other", Type: "logical", Exists: true, Retained: 83 << 20, Limit: 100 << 20, Used: 0.83, LimitFrom: "monitor.wal_limit", ETA: slotmonitor.Unknown(),
			})
		},
	},
	{
		"large-without-limit", "monitor",
		map[string]string{`tidegate_slot_retained_bytes{slot="tidegate"}`: "11811160064"},
		func(c *monitor.Check) { c.Slots[0].Retained = 11 << 30 },
	},
	{
		"archiver-fails", "monitor",
		map[string]string{"tidegate_archiver_retained_bytes": "420478976"},
		func(c *monitor.Check) {
			c.Server = &slotmonitor.Server{Archiver: &slotmonitor.Archiver{Retained: 401 << 20}}
		},
	},
	{
		"gap-open", bridges[0],
		map[string]string{`tidegate_restriction{name="gap"}`: "1"},
		func(c *monitor.Check) { c.Answer.Bridge.Degraded = []health.Problem{{What: health.ProblemGap}} },
	},
	{
		"table-suspended", bridges[0],
		map[string]string{`tidegate_table_state{table="piers",state="suspended"}`: "1"},
		func(c *monitor.Check) { c.Answer.Tables = []changes.Status{{Table: "piers", State: changes.Suspended}} },
	},
}

// TestWhatEachJudgeSays compares all answers to each incident with judgesFile, which -update writes.
func TestWhatEachJudgeSays(t *testing.T) {
	t.Parallel()
	scenes, replays := allIncidents(storedRecordings(t), storedChecks(t))
	raised := evaluate(t, scenes, incidentMinutes, 1)

	var table strings.Builder
	for i, s := range scenes {
		h := replays[i].run(t, ofActive)
		fmt.Fprintf(&table, "%s\n%s", s.name, h.looks)
		for _, post := range h.posts {
			level, _, _ := strings.Cut(post.Text, ":")
			_, findings, _ := strings.Cut(strings.TrimSuffix(post.Text, "\nDetails: tidegate status"), "\n")
			table.WriteString(answer("monitor", level+" "+intoIncident(post.After)+"\n"+findings))
		}
		table.WriteString(answer("Prometheus", strings.Join(raised[s.name].atEnd, ", ")) + "\n")
	}

	if *update {
		if err := os.WriteFile(judgesFile, []byte(table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if table.String() != read(t, "deploy/"+judgesFile) {
		t.Errorf("an answer has changed: run this test with -update, and read the difference in %s", judgesFile)
	}
}

// allIncidents returns each incident as Prometheus and as the monitor meet it.
func allIncidents(all recordings, checks recordedChecks) (scenes []scene, replays []replay) {
	for _, kind := range sourceKinds {
		for _, in := range ofKind(kind, slices.Concat(incidents, []incident{walNearLimit, backdated})...) {
			scenes, replays = append(scenes, all.scene(kind, in)), append(replays, checks.replay(kind, in))
		}
	}

	for _, d := range derivedIncidents {
		s, r := all.scene("wal", quiet), checks.replay("wal", quiet)
		s.name = "wal." + d.name
		maps.Copy(s.phases[0][d.process], d.series)
		r.alter = func(c *monitor.Check, passed time.Duration) {
			if passed >= incidentBegins {
				d.alter(c)
			}
		}
		scenes, replays = append(scenes, s), append(replays, r)
	}
	return scenes, replays
}

func answer(judge, text string) string {
	return fmt.Sprintf("  %-12s%s\n", judge, strings.ReplaceAll(cmp.Or(text, "nothing"), "\n", "\n              "))
}

// looksAt returns what tidegate status and the console say of the facts of a check.
func looksAt(j *monitor.Judge, c monitor.Check) string {
	f := new(j.Facts(c))
	f.HasCheckpoint = true

	var printed, shown []string
	for _, found := range condition.ByUrgency(f) {
		printed = append(printed, fmt.Sprintf("%s: %s", found.Level, found.Title))
	}
	for _, found := range condition.Shown(f) {
		shown = append(shown, map[bool]string{true: "bad: ", false: "warn: "}[found.IsGrave()]+found.Title)
	}
	return answer("status", strings.Join(printed, "\n")) + answer("console", strings.Join(shown, "\n"))
}
