package incident

import (
	"fmt"
	"testing"
)

// among returns a counted state in which an outbox and its stream lie between healthy ones.
func among(s State, st Stream, o Outbox) *State {
	st.Name = "S"
	o.Table, o.Stream = "t", "S"
	s.Streams = []Stream{{Name: "A"}, st, {Name: "Z"}}
	s.Outboxes = []Outbox{{Table: "a", Stream: "A", Kept: true}, o, {Table: "z", Stream: "Z", Kept: true}}
	s.Counted = true
	return &s
}

func TestHealthyOutboxesHideNoIncident(t *testing.T) {
	for _, c := range []struct {
		want    string
		stream  Stream
		outbox  Outbox
		dismiss bool
	}{
		{want: "[] []", outbox: Outbox{Unproven: 1}},
		{want: "[] [repair verify]", outbox: Outbox{Settles: true}},
		{want: "[rows_missing] [repair verify]", outbox: Outbox{Missing: 1}},
		{want: "[rows_missing] [repair verify]", outbox: Outbox{Doubtful: 1}},
		{want: "[rows_unsent] [repair verify]", outbox: Outbox{Doubtful: 1, Unsent: 1}},
		{want: "[rows_unproven] [repair verify]", outbox: Outbox{Unproven: 1}, dismiss: true},
		{want: "[rows_deleted] []", outbox: Outbox{Deleted: 1}},
		{want: "[rows_deleted] [dismiss_deleted]", outbox: Outbox{Deleted: 1}, dismiss: true},
		{want: "[stream_lost] [accept create_stream repair verify]", stream: Stream{Missing: true, Create: true}},
		{want: "[stream_lost] [add_stream accept repair verify]", stream: Stream{Missing: true}},
	} {
		p := Make(among(State{Slot: Free, Dismiss: c.dismiss}, c.stream, c.outbox))
		var kinds []Kind
		for _, i := range p.Happened {
			kinds = append(kinds, i.Kind)
		}
		var actions []Action
		for _, step := range p.Steps {
			actions = append(actions, step.Action)
		}

		keeps := c.outbox.Deleted > 0 && !c.dismiss
		if got := fmt.Sprint(kinds, actions); got != c.want || p.KeepsDeleted() != keeps {
			t.Errorf("got %s, want %s; deleted rows stay reported: %t", got, c.want, p.KeepsDeleted())
		}
	}
}

func TestWhichComparisonAStateAllows(t *testing.T) {
	diverged := []Incident{BucketLost.Incident("")}
	for want, states := range map[string][]State{
		"the gap": {{Slot: Lost}, {Slot: Missing}, {Slot: Stuck}, {Slot: Free, Phase: Replaying}, {Slot: Lost, Gap: "open", GapOfReplay: true}},
		"all rows": {
			{Slot: Polled},
			{Slot: Held},
			{Slot: Free, Gap: "open"},
			{Slot: Lost, Gap: "open"},
			{Slot: Lost, All: true},
			{Slot: Lost, Dismiss: true},
			{Slot: Lost, Divergences: diverged},
		},
		"confirmed rows": {{Slot: Free}},
		"nothing": {
			{Slot: Held, Divergences: diverged},
			{Slot: Missing, Unused: true},
			{Slot: Lost, Phase: FirstStart},
			{Slot: Free, Phase: FirstStart},
			{Slot: Lost, Rival: "stop it"},
			{Slot: Free, Rival: "stop it"},
			{Slot: Lost, Grants: []string{"GRANT"}},
			{Slot: Free, Grants: []string{"GRANT"}},
		},
	} {
		for _, state := range states {
			s := among(state, Stream{}, Outbox{})
			gapFirst, _ := s.GapFirst()
			got := "nothing"
			switch {
			case s.CanCount() && gapFirst:
				got = "the gap"
			case s.CanCount():
				got = "all rows"
			case s.IsOnlyStopped():
				got = "confirmed rows"
			}
			if got != want {
				t.Errorf("%+v compares %s, want %s", state, got, want)
			}
		}
	}
}
