package condition

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

// decoding judges a slot that PostgreSQL cannot decode.
func (f *Facts) decoding() []Finding {
	if f.Undecodable == "" {
		return nil
	}
	return []Finding{{
		Kind: SlotUndecodable, Level: slotmonitor.Critical, Reasons: []string{f.Undecodable + ": run " + incident.Command},
		Title: "The slot cannot be read any further", Why: f.Undecodable, Command: incident.Command,
	}}
}

// slot judges a slot that is lost, missing, retains too much WAL, or whose publication leaves rows out.
// A drift takes the level of the slot, even if that is ok.
func (f *Facts) slot() []Finding {
	r := f.Slot
	if r == nil {
		return nil
	}

	drifts, otherCauses := splitCauses(r)
	if r.Level == slotmonitor.Lost {
		return slices.Insert(drifts, 0, lostSlot(r))
	}
	if !r.Exists && r.Level != slotmonitor.OK {
		return slices.Insert(drifts, 0, f.missingSlot())
	}

	if len(drifts) > 0 { // the advice is the same for all
		drifts[0].Reasons = []string{incident.PublicationAltered.Advice()}
	}
	if len(r.Reasons) == 0 {
		return drifts
	}

	behind := Finding{
		Kind: SlotRetains, Level: r.Level, Reasons: slices.Clone(r.Reasons),
		Title:   units.Capital(r.Reasons[0]),
		Why:     strings.Join(slices.Concat(r.Reasons[1:], otherCauses), "; "),
		subject: f.dangerOf(r), holder: byTransaction(r), forecast: !isCriticalNow(f.Limits, r), symptom: true,
		chatTitle: units.Capital(retains(r)) + ": " + strings.Join(r.Reasons, "; ") + ". " + f.holderOf(r),
	}
	if level, _ := f.levelOfWAL(r); level != r.Level { // The trouble is not its WAL.
		behind.chatTitle = behind.Title + ". " + units.Capital(retains(r)) + ". " + f.holderOf(r)
	}
	return slices.Insert(drifts, 0, behind)
}

// splitCauses returns a finding for each drift of the publication, and the texts of the report's other causes.
func splitCauses(r *slotmonitor.Report) (drifts []Finding, others []string) {
	for _, c := range r.Causes {
		if c.Kind != slotmonitor.CauseDrift {
			others = append(others, c.Text)
			continue
		}
		drifts = append(drifts, Finding{
			Kind: Drift, Level: r.Level, Title: "The publication leaves rows out", Why: c.Text,
			Hint: incident.PublicationAltered.Advice(), Command: incident.Command,
		})
	}
	return drifts, others
}

func lostSlot(r *slotmonitor.Report) Finding {
	return Finding{
		Kind:    SlotLost,
		Level:   r.Level,
		Reasons: append(slices.Clone(r.Reasons), incident.SlotLost.Advice()),
		Title:   "The slot is lost",
		Why:     invalidation.Cause(r.Invalid) + ". Nothing is published until the slot is created again",
		Hint:    "So that it does not happen again, " + invalidation.Advice(r.Invalid, nil),
		Command: incident.Command,
	}
}

// missingSlot tells by the checkpoint whether the slot was dropped or never created. If NATS was not read, it names both.
func (f *Facts) missingSlot() Finding {
	found := Finding{
		Kind:    SlotMissing,
		Level:   f.Slot.Level,
		Reasons: append(slices.Clone(f.Slot.Reasons), "unless this is before the first start, "+incident.SlotMissing.Advice()),
		Title:   "The slot does not exist",
		Why:     "That is normal before the first start. Later it means that the slot was dropped, and events may be missing",
		Hint:    (&slot.MissingSlotError{}).Hint(),
		Command: incident.Command,
	}

	switch {
	case f.HasCheckpoint:
		found.Title = "The slot does not exist any more, so events may be missing"
		found.Why = "It was dropped, or this is another server"
	case f.NoCheckpoint && f.Bridge == nil:
		found.Kind = NotStarted
		found.Title = "The bridge has not been started yet"
		found.Why = "Neither PostgreSQL nor NATS has a record of it. If it has run before, both have lost their data: see " + incident.Command
		found.Hint = ""
		found.Command = "tidegate run"
	}
	return found
}

// dangerOf says how near a slot is to its WAL limit. Each step is news, also if old rows have made the slot critical before.
func (f *Facts) dangerOf(r *slotmonitor.Report) string {
	if isCriticalNow(onlyWAL(f.Limits), r) {
		return "nearly full"
	}
	if level, _ := f.levelOfWAL(r); level.Bad() {
		return "soon full"
	}
	return "behind"
}
