package history

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMoveToAnotherDatabaseAnnouncesWhatMayBeStoredTwice(t *testing.T) {
	blue := &publish.Checkpoint{Identity: publish.Identity{SystemID: "6"}}
	green := &Server{Identity: me, Timeline: 1, Confirmed: 0x100, WALEnd: 0x200}
	for want, st := range map[string]Stream{
		"":                 {Last: 9, Fingerprint: publish.Fingerprint{First: 1}},
		"consumed":         {Last: 9, Fingerprint: publish.Fingerprint{Consumed: true}},
		"its limits":       {Last: 9, Fingerprint: publish.Fingerprint{Limited: true}},
		"sequence 4":       {Last: 9, Fingerprint: publish.Fingerprint{First: 4}},
		"after 1h":         {Last: 9, Fingerprint: publish.Fingerprint{First: 1, MaxAge: time.Hour}},
		"its last 4000000": {Last: overlapLimit + 1, Fingerprint: publish.Fingerprint{First: 1}},
	} {
		p := Rebase("app", blue, green, []Stream{st}, nil, nil, accepted)
		last := p.Findings[len(p.Findings)-1]
		if !strings.Contains(last.What, want) || strings.Contains(last.Lost, "stored twice") != (want != "") {
			t.Errorf("%+v: want %q, got %+v", st, want, p.Findings)
		}
		if again := Rebase("app", p.Next, green, []Stream{st}, nil, nil, accepted); !again.Next.Overlaps {
			t.Errorf("%+v: a second acceptance forgets the overlap", st)
		}
	}
}

func TestAnOverlapHoldsOnlyTheOwnMessagesOfTheFormerDatabase(t *testing.T) {
	st := streamOf(t, connect(t), "A", 11, stored{id: "app/t/1"}, stored{id: "other/t/2"}, stored{id: "app/t/3;replay=monday"},
		stored{id: "app/t/4" + event.LeftMark}, stored{id: "app/u/5"}, stored{id: "app/t/1;at=9"}, stored{id: "app/t/6"}, stored{id: "app/t/7"})
	o, err := ReadOverlap(t.Context(), st, "app", 17)
	must(t, err)

	for key, want := range map[string][]uint64{"1": {11, 16}, "2": nil, "3": nil, "4": nil, "5": nil, "6": {17}, "7": nil} {
		if got := slices.Sorted(slices.Values(o.Find(Row{"t", key, "order", "a"}))); !slices.Equal(got, want) {
			t.Errorf("row %s is at %v, want %v", key, got, want)
		}
	}
	if got := o.Find(Row{"t", "1", "order", "b"}); got != nil {
		t.Errorf("the row of another aggregate is at %v", got)
	}

	st.MaxMsgsPerSubject = 1
	o, err = ReadOverlap(t.Context(), st, "app", 17)
	must(t, err)
	if o.Len() > 0 {
		t.Error("rows are skipped although older ones would then replace them")
	}
}
