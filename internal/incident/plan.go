package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Plan is the way from a State to a source whose bridge can run and has no gap.
type Plan struct {
	Happened []Incident `json:"happened"`
	Steps    []Step     `json:"steps"`
	// Lost lists what the steps cannot restore.
	Lost []Cost `json:"lost"`
	// Twice lists what consumers may receive a second time.
	Twice []Cost `json:"twice"`
}

// Action is what a step does.
type Action string

// The actions, in the order in which a plan has them. Only the slot of another database is dropped before Accept.
const (
	Wait           Action = "wait"
	Grant          Action = "grant"
	AddStream      Action = "add_stream"
	FixPublication Action = "fix_publication"
	Accept         Action = "accept"
	CreateStream   Action = "create_stream"
	DropSlot       Action = "drop_slot"
	Start          Action = "start"
	Replay         Action = "replay"
	Repair         Action = "repair"
	Verify         Action = "verify"
	DismissDeleted Action = "dismiss_deleted"
	FixTable       Action = "fix_table"
)

// Step is one step of a plan.
type Step struct {
	Action Action `json:"kind"`
	What   string `json:"what"`
	SQL    string `json:"sql,omitempty"`
	// ByHand means that a person has to do it.
	ByHand bool `json:"by_hand"`
	// Done is what is printed after a CreateStream.
	Done string `json:"-"`

	// summed is What with one number of rows for all outboxes. It is empty unless What has the numbers of many.
	summed string
}

// Make returns the plan for a state, which it does not change. The plan of an unused source has no incidents and no steps. Any other has steps
// until the outboxes are compared, even without an incident.
func Make(s *State) *Plan {
	p := &Plan{Happened: happened(s), Steps: []Step{}, Lost: []Cost{}, Twice: []Cost{}}
	if s.Unused {
		p.Happened = p.Happened[:0]
		for _, o := range s.Outboxes {
			if o.Older > 0 {
				p.loseOf("not_examined", o.Table, o.Older, "not examined: ", ", which slot.snapshot: skip leaves out. "+
					"If this source has run before, and has lost both its slot and its NATS, --all publishes "+them(o.Older))
			}
			if n := o.DoneBefore; n > 0 {
				p.loseOf("done_before", o.Table, n, "not examined: ", fmt.Sprintf(" that %s marked as done. If tidegate has published %[2]s, "+
					"and has lost both its slot and its NATS, --all publishes %[2]s", units.Agree(n, "is", "are"), them(n)))
			}
		}
		return p
	}
	settles := slices.ContainsFunc(s.Outboxes, func(o Outbox) bool { return o.Settles })
	if len(p.Happened) > 0 || settles || !s.Counted { // only a comparison shows that nothing is missing
		p.prepare(s)
		p.restore(s)
	}
	p.count(s)
	p.reportDeleted(s)
	for _, t := range s.suspendedTables() {
		p.fixTables([]Table{t}, &units.Tables{})
	}
	return p
}

// Blocked reports whether a person has to act first. Then no step is carried out. One table never holds up the rest.
func (p *Plan) Blocked() bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.ByHand && s.Action != FixTable })
}

// Has reports whether the plan has a step with an action.
func (p *Plan) Has(a Action) bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return s.Action == a })
}

// Brief returns the plan without what a reader of its steps does not need. A last comparison that only checks the result is left out.
// If that comparison covers the older rows, it stays, and the notes that these rows are not compared yet are left out.
func (p *Plan) Brief(s *State) *Plan {
	brief := *p
	if s.OnlyGap && p.Has(Verify) {
		brief.Lost = slices.DeleteFunc(slices.Clone(p.Lost), func(c Cost) bool { return c.Kind == "not_compared" && c.Table != "" })
	} else {
		brief.Steps = slices.DeleteFunc(slices.Clone(p.Steps), func(step Step) bool { return step.Action == Verify })
	}
	return &brief
}

// happened returns the incidents that a state shows. Missing rows are an incident of their own only if no other explains them.
// It leaves out deleted rows and unpublished tables: Make adds those last, because they call for no replay or repair.
func happened(s *State) []Incident {
	all := []Incident{}
	switch s.Slot {
	case Lost, Stuck:
		all = append(all, SlotLost.Incident(s.SlotWhy))
	case Missing:
		missing := SlotMissing.Incident("")
		if s.SlotLeftIn != "" {
			missing.What = "the slot has stayed with database " + s.SlotLeftIn + ", whose former name this database has taken"
		}
		all = append(all, missing)
	case Polled, Free, Held:
	}
	if s.Phase == Replaying {
		all = append(all, ReplayUnfinished.Incident(""))
	}

	all = append(all, s.Divergences...)
	if s.Publication.SQL != "" && !s.diverges(PublicationAltered) {
		all = append(all, PublicationAltered.Incident(s.Publication.Why))
	}
	for _, st := range s.Streams {
		if st.Missing && !s.diverges(StreamLost) {
			all = append(all, StreamLost.Incident("stream "+st.Name+" does not exist"))
		}
	}

	if s.Gap != "" {
		all = append(all, GapOpen.Incident(s.Gap))
	}
	for _, o := range s.Outboxes {
		if o.Unsent > 0 {
			details := fmt.Sprintf("%s of %s, which %s requeued, attached, written before the outbox was added, or found missing by the bridge",
				units.Rows(o.Unsent), o.Table, units.Agree(o.Unsent, "was", "were"))
			all = append(all, RowsUnsent.Incident(details))
		}
		if o.Unproven > 0 && s.Dismiss {
			all = append(all, RowsUnproven.Incident(units.Rows(o.Unproven)+" of "+o.Table))
		}
	}
	for _, o := range s.Outboxes {
		if len(all) == 0 && o.Missing+o.Doubtful > 0 {
			all = append(all, RowsMissing.Incident("the cause is not known"))
		}
	}
	return all
}

// add appends a step. The result is valid only until the next call.
func (p *Plan) add(a Action, format string, args ...any) *Step {
	p.Steps = append(p.Steps, Step{Action: a, What: fmt.Sprintf(format, args...)})
	return &p.Steps[len(p.Steps)-1]
}

// prepare adds the steps without which no row can be published. Those for a person come first.
func (p *Plan) prepare(s *State) {
	if s.Rival != "" {
		p.add(Wait, "%s", s.Rival).ByHand = true
	} else if s.Slot == Held && s.needsAccept() {
		p.add(Wait, "stop the bridge that holds slot %s", s.SlotName).ByHand = true
	}
	if len(s.Grants) > 0 {
		step := p.add(Grant, "let the bridge's role read the outboxes")
		step.SQL = strings.Join(s.Grants, "; ")
		step.ByHand = true
	}
	for _, st := range s.Streams {
		if st.Missing && !st.Create {
			p.add(AddStream, "create stream %s with the subjects %s, because streams[].create is false", st.Name, strings.Join(st.Subjects, ", ")).ByHand = true
		}
	}

	if s.Publication.SQL != "" {
		step := p.add(FixPublication, "make the publication yield every row")
		step.SQL = s.Publication.SQL
		step.ByHand = !s.Publication.Allowed
		if s.Publication.Overwrites {
			step.What = "unless another program relies on the publication as it is, " + step.What
		}
	}

	if s.SlotLeftIn != "" { // first, because only the present checkpoint shows whose slot it is
		p.add(DropSlot, "drop slot %s of database %s; unpublished events that only that database has stay unpublished", s.SlotName, s.SlotLeftIn)
	}
	if s.needsAccept() {
		p.add(Accept, "record which rows may be missing, and accept the present state of database and streams")
	}
	for _, st := range s.Streams {
		if st.Missing && st.Create {
			what := "stream " + st.Name + " from the configuration; you have to create its consumers again"
			if s.Slot == Polled || s.diverges(CheckpointLost) {
				what += ". First check that NATS has its disk and its encryption key: this destroys a stream that it cannot read"
			}
			p.add(CreateStream, "create %s", what).Done = "Created " + what
		}
	}
}

// restore adds the steps that publish rows: Replay or Repair, and then Verify. An unfinished first start gets Start instead.
func (p *Plan) restore(s *State) {
	switch {
	case s.Phase == FirstStart: // it has confirmed nothing, so it starts over
		if s.Slot == Lost || s.Slot == Stuck {
			p.add(DropSlot, "drop slot %s", s.SlotName)
		}
		p.add(Start, "leave the rest to tidegate run, which continues the unfinished first start")
		return
	case s.keepsSlot():
		p.addPublishing(Replay, s, frame{"keep slot " + s.SlotName + ", and publish ", ", the older ones before those that the slot holds"})
	case s.needsReplay():
		if s.Slot == Stuck {
			p.add(DropSlot, "drop slot %s", s.SlotName)
		}
		p.addPublishing(Replay, s, frame{"create slot " + s.SlotName + " again, and publish ", " before any new event"})
	case s.Slot == Free:
		p.addPublishing(Repair, s, frame{"publish what the slot still holds, and then ", "; these may arrive after newer events"})
	default:
		p.addPublishing(Repair, s, frame{"publish ", "; these may arrive after newer events"})
	}
	if s.OnlyGap {
		p.add(Verify, "compare the older rows while new events flow, and publish any that are missing; these would arrive after newer events")
		return
	}
	p.add(Verify, "compare the outboxes with their streams, to check that no row is missing")
}

// reportDeleted adds the rows that were deleted before they were published. No step can restore them.
func (p *Plan) reportDeleted(s *State) {
	for i := range s.Outboxes {
		o := &s.Outboxes[i]
		if o.Deleted == 0 {
			continue
		}
		p.Happened = append(p.Happened, RowsDeleted.Incident(o.DeletedText))
		n := int64(o.Deleted)
		p.lose("deleted_unpublished", o.Table, n, "%s of %s; write %s again if consumers need %s",
			units.Agree(n, "the event of the deleted row", "the events of the deleted rows"), o.Table, them(n), them(n))
		if s.Dismiss && !p.Has(DismissDeleted) {
			p.add(DismissDeleted, "end the report of the deleted rows")
		}
	}
}

// KeepsDeleted reports whether deleted rows are still reported after the plan is carried out.
func (p *Plan) KeepsDeleted() bool {
	return !p.Has(DismissDeleted) && slices.ContainsFunc(p.Happened, func(i Incident) bool { return i.Kind == RowsDeleted })
}

// suspendedTables returns the tables that stay suspended until a person acts.
func (s *State) suspendedTables() []Table {
	return slices.DeleteFunc(slices.Clone(s.Tables), func(t Table) bool { return t.Problem == "" })
}

// fixTables adds one incident and one step for tables that have the same problem and the same fix.
func (p *Plan) fixTables(alike []Table, names *units.Tables) {
	t, tables := alike[0], units.NameTables(names, alike, func(t Table) string { return t.Name })
	found := TableUnpublished.Incident(tables + ": " + t.Problem)
	if len(alike) > 1 {
		found.What = "tables are not published: " + tables + ". For each of them: " + t.Problem
	}
	p.Happened = append(p.Happened, found)

	step := p.add(FixTable, "%s; the bridge then takes a snapshot of %s", cmp.Or(t.Fix, "run this as the table's owner"), tables)
	step.SQL = t.SQL
	step.ByHand = true
}

// addPublishing adds a step whose text describes the rows that it publishes, with their numbers if they are known.
func (p *Plan) addPublishing(a Action, s *State, f frame) {
	var counts []string
	var total int64
	for i := range s.Outboxes {
		if o := &s.Outboxes[i]; o.Kept && s.Counted {
			counts = append(counts, fmt.Sprintf("%s: %d", o.Table, s.toPublish(o)))
			total += s.toPublish(o)
		}
	}

	lacking := f.before + "the rows that the streams lack"
	if len(counts) == 0 {
		p.add(a, "%s%s", lacking, f.after)
		return
	}
	step := p.add(a, "%s (%s)%s", lacking, strings.Join(counts, ", "), f.after)
	if len(counts) > 2 {
		step.summed = fmt.Sprintf("%s (%d in all)%s", lacking, total, f.after)
	}
}
