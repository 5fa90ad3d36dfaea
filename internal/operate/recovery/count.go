package recovery

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
)

// counting returns the options of a comparison for the plan.
func (r *Recovery) counting() verify.Options {
	o := r.comparison(false)
	o.Gap = r.accepted.WholeGap()
	o.AsIs = r.State.Slot != incident.Held
	o.Absent = r.accepted.Absent()
	o.OnlyMissing = true
	return o
}

// count adds a comparison to the state. After a lost slot, it compares only the gap if that has proof.
func (r *Recovery) count(ctx context.Context) error {
	o := r.counting()
	announce := func(why string) { repair.AnnounceWhole(r.verifier.Source.Log, r.o.OnWhole, why) }
	if gapFirst, whyNot := r.State.GapFirst(); gapFirst {
		o.GapFirst = func(why string) error {
			announce(why)
			return nil
		}
	} else if whyNot != "" {
		announce(whyNot)
	}
	found, err := r.verifier.Verify(ctx, repair.Verify, o)
	if err != nil {
		return err
	}
	r.takeCounts(found.After)
	if gap := r.verifier.Gap(); gap != nil { // the bridge may have opened it while the comparison waited
		r.State.Gap = gap.String()
	}
	return found.Close()
}

// countConfirmed compares the rows that a stopped bridge had finished. That can show an incident, but not that there is none.
// So State.Counted stays false if it finds nothing.
func (r *Recovery) countConfirmed(ctx context.Context) error {
	o := r.counting()
	o.OnlyConfirmed = true
	found, err := r.verifier.Verify(ctx, repair.Verify, o)
	if err != nil {
		return err
	}
	if found.After.Missing()+found.After.LeftOut() > 0 {
		r.takeCounts(found.After)
	}
	return found.Close()
}

// outbox returns the state of a configured outbox. It panics for any other table.
func (r *Recovery) outbox(table string) *incident.Outbox {
	outboxes := r.State.Outboxes
	return &outboxes[slices.IndexFunc(outboxes, func(o incident.Outbox) bool { return o.Table == table })]
}

// takeCounts puts the result of a comparison into the state. It replaces earlier counts.
func (r *Recovery) takeCounts(found *missing.Found) {
	for i := range found.Tables {
		c := &found.Tables[i]
		out := r.outbox(c.Table)
		copyCounts(out, c)
		out.Settles, out.TakenOver = found.Settles(i), found.TakenOver(i)
		as := found.PublishedAs(i)
		out.OtherIDs, out.DatedIDs = as.OtherIDs, !as.Keys.IsUUID() && (as.Unrecorded || as.Keys.IsDated())
	}
	r.State.Counted, r.State.OnlyGap = true, found.OnlyGap
	r.Compared = slices.Clone(found.Tables)
}

// copyCounts gives an outbox of the plan the numbers of its comparison.
func copyCounts(out *incident.Outbox, c *missing.Counts) {
	out.Missing, out.Extra = c.Missing, c.Extra
	out.Doubtful = c.LeftOut
	out.Older = c.NotExamined
	out.Pending = c.Unpublished + c.Parked
	out.Unsent, out.Unproven = c.Unsent, c.Unproven
	out.DoneBefore, out.Excluded = c.DoneBefore, c.Excluded
	out.UnknownAge, out.LossEvidence = c.UnknownAge > 0, c.Suspect
	out.Marked, out.Redated = c.Marked, c.Redated
	out.OlderDoubtful = c.OlderDoubtful
}

// More is what a comparison has added to a plan that is being carried out.
type More struct {
	// Plan has no steps.
	incident.Plan
	// Tables counts the rows that the streams lack now.
	Tables []missing.Counts
}

// replan completes the plan with a comparison of all rows. The steps stay. replayed means that the rows which the plan had counted are published.
// found then no longer has them as missing, so they are added back. Both comparisons list the outboxes in the same order.
func (r *Recovery) replan(found *missing.Found, replayed bool) {
	gap := r.Compared
	r.takeCounts(found)
	for i := 0; replayed && i < len(gap); i++ {
		r.Compared[i].Missing += gap[i].Missing
		out := r.outbox(gap[i].Table)
		out.Missing += gap[i].Missing
		out.Marked += gap[i].Marked
	}

	was := r.Plan
	r.Plan = incident.Make(&r.State)
	r.Steps = was.Steps
	if r.o.OnMore != nil {
		added := incident.Plan{Happened: without(r.Happened, was.Happened), Lost: without(r.Lost, was.Lost), Twice: without(r.Twice, was.Twice)}
		r.o.OnMore(More{added, found.Tables})
	}
}

func without[T comparable](all, known []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(one T) bool { return slices.Contains(known, one) })
}
