package history

import (
	"strings"
	"testing"
	"time"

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
