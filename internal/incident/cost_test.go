package incident

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// NATS that was restored with its buckets shows no lost message. The slot still sends the changes after its confirmed LSN again.
func TestChangesOfTablesMayArriveTwiceAfterNATSWasRestored(t *testing.T) {
	p := Make(&State{
		Slot: Free, Divergences: []Incident{SlotAhead.Incident("")},
		Streams: []Stream{{Name: "OUTBOX"}}, Tables: []Table{{Name: "public.piers", Stream: "OUTBOX"}},
	})
	if !slices.ContainsFunc(p.Twice, func(c Cost) bool { return c.Table == "public.piers" }) {
		t.Errorf("the plan announces only %+v", p.Twice)
	}
}

// A purge leaves a stream that looks trimmed. Every row that is not judged may have had one of its messages.
func TestAfterALossEveryRowThatIsLeftOutIsCounted(t *testing.T) {
	for name, test := range map[string]struct {
		stream         Stream
		losses, checks string
	}{
		"purged":       {Stream{Trimmed: true, Emptied: true}, "not_examined 1", "done_before 2 excluded 3"},
		"in a gap":     {Stream{Trimmed: true, InDoubt: true}, "not_examined 1", "done_before 2 excluded 3"},
		"deleted":      {Stream{Missing: true}, "not_examined 1", "done_before 2 excluded 3"},
		"only trimmed": {Stream{Trimmed: true}, "", "not_examined 1"},
	} {
		test.stream.Name = "S"
		s := &State{
			Slot: Held, Counted: true, Streams: []Stream{test.stream},
			Outboxes: []Outbox{{Table: "t", Stream: "S", Kept: true, Older: 1, DoneBefore: 2, Excluded: 3}},
		}
		counted := func(costs []Cost) string {
			var words []string
			for _, c := range costs {
				if c.Rows > 0 {
					words = append(words, fmt.Sprint(c.Kind, " ", c.Rows))
				}
			}
			return strings.Join(words, " ")
		}
		if losses, checks := Make(s).Losses(s); counted(losses) != test.losses || counted(checks) != test.checks {
			t.Errorf("%s: the losses are %q, and the checks %q", name, counted(losses), counted(checks))
		}
	}
}

// The cases reach each sentence that follows a count.
func TestOneRowIsSpokenOfInTheSingular(t *testing.T) {
	pluralWord := regexp.MustCompile(`(?i)\b(they|them|their|these|those|some|were|stay|rows|messages|events|ids)\b`)
	lostRecords := []Incident{BucketLost.Incident("")}
	for name, test := range map[string]struct {
		state  State
		stream Stream
		outbox Outbox
	}{
		"skipped by the first start": {state: State{Unused: true}, outbox: Outbox{Older: 1, DoneBefore: 1}},
		"older":                      {outbox: Outbox{Older: 1, UnknownAge: true}, stream: Stream{FirstAt: time.Unix(1, 0)}},
		"older, without records":     {state: State{Divergences: lostRecords}, outbox: Outbox{Older: 1}},
		"older, and suspect":         {outbox: Outbox{Older: 1, LossEvidence: "of evidence"}},
		"done before":                {outbox: Outbox{DoneBefore: 1}},
		"left out after a loss":      {outbox: Outbox{Older: 1, DoneBefore: 1, Excluded: 1}, stream: Stream{Emptied: true}},
		"half copied":                {state: State{Phase: FirstStart}, outbox: Outbox{Older: 1}},
		"without a row":              {outbox: Outbox{Extra: 1}},
		"undone":                     {state: State{ForeignEvents: 1}},
		"dismissed":                  {state: State{Dismiss: true}, outbox: Outbox{Doubtful: 1, Unproven: 1}},
		"consumed":                   {outbox: Outbox{Missing: 1}, stream: Stream{Consumed: true}},
		"lost":                       {outbox: Outbox{Missing: 1}, stream: Stream{Emptied: true}},
		"marked, without a cause":    {outbox: Outbox{Missing: 1, Marked: 1}},
		"of any age":                 {state: State{All: true, Gap: "open"}, outbox: Outbox{Missing: 1}},
		"in doubt":                   {state: State{Gap: "open"}, outbox: Outbox{Missing: 1}, stream: Stream{InDoubt: true}},
		"doubtful and unsent":        {outbox: Outbox{Doubtful: 1, Unsent: 1}},
		"doubtful, and not compared": {outbox: Outbox{OlderDoubtful: 1}},
		"redated":                    {outbox: Outbox{Missing: 1, Redated: 1}},
		"deleted":                    {outbox: Outbox{Deleted: 1}},
	} {
		s := test.state
		s.Slot, s.Counted = Held, true
		test.stream.Name = "S"
		test.outbox.Table, test.outbox.Stream, test.outbox.Kept = "t", "S", true
		s.Streams, s.Outboxes = []Stream{test.stream}, []Outbox{test.outbox}
		p := Make(&s)

		var texts []string
		for _, c := range slices.Concat(p.Lost, p.Twice) {
			if c.Rows == 1 {
				texts = append(texts, c.What)
			}
		}
		for _, i := range p.Happened {
			if i.Kind == RowsUnsent {
				texts = append(texts, strings.TrimPrefix(i.What, i.Kind.Headline()))
			}
		}

		if len(texts) == 0 {
			t.Errorf("%s: the plan counts nothing: %+v", name, p)
		}
		for _, text := range texts {
			aboutRow := strings.Replace(text, "removes consumed messages", "", 1)
			if word := pluralWord.FindString(aboutRow); word != "" || strings.Contains(text, "%!") {
				t.Errorf("%s: %q in: %s", name, word, text)
			}
		}
	}
}

// A plan that names no repeat must not be taken for one without repeats.
func TestABlockedPlanSaysThatItHasCountedNothing(t *testing.T) {
	purged := []Incident{LossIn("S", "it was purged")}
	for name, test := range map[string]struct {
		state State
		want  bool
	}{
		"a bridge holds the slot":  {State{Slot: Held, Divergences: purged}, true},
		"a rival holds it":         {State{Slot: Held, Rival: "stop it"}, true},
		"a poller lacks a grant":   {State{Slot: Polled, Divergences: purged, Grants: []string{"GRANT"}}, true},
		"blocked, but counted":     {State{Slot: Free, Streams: []Stream{{Name: "S", Missing: true}}, Counted: true}, false},
		"a first start is running": {State{Slot: Held, Rival: "wait for it", Phase: FirstStart}, false},
		"the bridge is stopped":    {State{Slot: Free}, false},
	} {
		_, checks := Make(&test.state).Losses(&test.state)
		if got := slices.ContainsFunc(checks, func(c Cost) bool { return c.Kind == "not_compared" }); got != test.want {
			t.Errorf("%s: the plan asks to check %+v", name, checks)
		}
	}
}

func TestEachReasonForALossOrARepeatIsAnnounced(t *testing.T) {
	after := func(slot Slot, k Kind) State { return State{Slot: slot, Divergences: []Incident{k.Incident("")}} }
	lacking, complete := Outbox{Kept: true, Missing: 5, Doubtful: 2}, Outbox{Kept: true}
	pending := Outbox{Kept: true, Pending: 1}
	list := func(costs []Cost) (kinds []string) {
		for _, c := range costs {
			if c.Table == "t" || c.Table == "" {
				kinds = append(kinds, fmt.Sprint(c.Kind, ":", c.Rows))
			}
		}
		return kinds
	}

	for i, c := range []struct {
		state  State
		stream Stream
		outbox Outbox
		want   string // what is lost, and what may arrive twice
	}{
		{State{Slot: Held}, Stream{}, lacking, "[deleted:0] [lost:7]"},
		{after(Free, SlotAhead), Stream{}, lacking, "[deleted:0] [lost:7]"},
		{after(Free, CheckpointLost), Stream{}, lacking, "[deleted:0] [lost:7]"},
		{after(Free, BucketLost), Stream{}, lacking, "[deleted:0 parked:0] [lost:7]"},
		{State{Slot: Free}, Stream{Missing: true}, lacking, "[deleted:0] [lost:7]"},
		{State{Slot: Lost, All: true}, Stream{}, lacking, "[deleted:0] [doubtful:7]"},
		{State{Slot: Lost}, Stream{InDoubt: true}, lacking, "[deleted:0] [doubtful:7]"},
		{State{Slot: Lost}, Stream{}, Outbox{Kept: true, Missing: 3, Marked: 2, Redated: 1}, "[deleted:0] [redated:1 other_relay:2]"},
		{State{Slot: Lost}, Stream{}, Outbox{Kept: true, Doubtful: 1, LeftNeedsWAL: true}, "[deleted:0 previous_places:0] [doubtful:1]"},
		{State{Slot: Lost}, Stream{}, Outbox{Kept: true, Extra: 3}, "[deleted:0 foreign_events:3] []"},
		{after(Free, CheckpointLost), Stream{}, Outbox{Kept: true, Older: 3}, "[deleted:0 not_examined:3] []"},
		{State{Slot: Held, Dismiss: true}, Stream{}, Outbox{Kept: true, Unproven: 3}, "[dismissed:3] []"},

		{State{Slot: Lost}, Stream{Trimmed: true}, complete, "[deleted:0] [sent_again:0]"},
		{State{Slot: Held, Gap: "open"}, Stream{Trimmed: true}, lacking, "[deleted:0] [doubtful:2 sent_again:0]"},
		{after(Free, HistoryDiverged), Stream{Trimmed: true}, complete, "[deleted:0] [sent_again:0]"},
		{after(Free, HistoryDiverged), Stream{Consumed: true}, complete, "[deleted:0] [sent_again:0]"},
		{after(Free, CheckpointLost), Stream{}, Outbox{}, "[not_kept:0] [sent_again:0]"},
		{after(Free, StreamLost), Stream{Emptied: true}, Outbox{}, "[not_kept:0] [sent_again:0]"},
		{State{Slot: Polled}, Stream{Trimmed: true}, pending, "[] [sent_again:0]"},
		{State{Slot: Polled}, Stream{Emptied: true}, Outbox{}, "[] [sent_again:0]"},
		{after(Polled, BucketLost), Stream{}, pending, "[deleted:0 parked:0] [sent_again:0]"},

		{after(Free, StreamLost), Stream{}, complete, "[] []"},
		{after(Free, StreamLost), Stream{InDoubt: true}, complete, "[deleted:0] []"},
		{after(Free, StreamLost), Stream{}, Outbox{Kept: true, Doubtful: 1}, "[deleted:0] [doubtful:1]"},
	} {
		s := among(c.state, c.stream, c.outbox)
		p := Make(s)
		losses, _ := p.Losses(s)
		if got := fmt.Sprint(list(losses), list(p.Twice)); got != c.want {
			t.Errorf("case %d: got %s, want %s", i, got, c.want)
		}
	}
}

func TestJoinedCaveatsNameEveryTable(t *testing.T) {
	f := frame{"lost: ", "."}
	got := Caveats([]Cost{f.cost("", "a", 2), {What: "other"}, f.cost("", "b", 1), f.cost("", "c", 0), f.cost("", "d", 3)}, &units.Tables{})
	if want := []string{"lost: 2 rows of a, c and 3 rows of d.", "other", "lost: 1 row of b."}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
