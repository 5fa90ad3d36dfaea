package owner

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A rival leaves as soon as it has seen the answer, so the owner must have seen it by then.
func TestOwnerSeesEveryRivalThatItAnswers(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	ownerSQL, rivalSQL := testkit.Connect(t, url), testkit.Connect(t, url)
	tables := []Polled{{Table: "public.outbox", Mark: "published_at"}}
	owner := Poller{Source: "app", Token: "first", Tables: tables}

	for _, name := range []string{"app", "preview", "staging"} {
		rival := Poller{Source: name, Tables: tables}
		var seenByRival []Peer
		asked := make(chan error, 1)
		go func() {
			var err error
			seenByRival, err = rival.Ask(t.Context(), rivalSQL, time.Hour)
			asked <- err
		}()

		var seenByOwner []Peer
		testkit.Eventually(t, time.Minute, func() bool {
			_, peers, err := owner.Answer(t.Context(), ownerSQL)
			if err != nil {
				t.Fatal(err)
			}
			seenByOwner = append(seenByOwner, peers...)
			return len(asked) > 0
		}, "%s gets an answer", name)
		if err := <-asked; err != nil {
			t.Fatal(err)
		}

		wantOnly(t, seenByRival, &owner)
		wantOnly(t, seenByOwner, &rival)
	}
}

func wantOnly(t *testing.T, seen []Peer, want *Poller) {
	t.Helper()
	if len(seen) == 0 {
		t.Fatalf("source %q with the token %q was not seen", want.Source, want.Token)
	}
	for _, peer := range seen {
		if peer.Source != want.Source || peer.Token != want.Token || !peer.SameRows {
			t.Fatalf("seen %+v, want source %q with the token %q and the same rows", peer, want.Source, want.Token)
		}
	}
}

func TestWhichPollersTakeRowsFromEachOther(t *testing.T) {
	for name, c := range map[string]struct {
		a, b Polled
		want bool
	}{
		"the same mark":  {Polled{Only: "x", Mark: "sent"}, Polled{Only: "x", Mark: "sent"}, true},
		"another mark":   {Polled{Mark: "sent"}, Polled{Mark: "copied"}, false},
		"one deletes":    {Polled{Mark: "sent"}, Polled{}, true},
		"both delete":    {Polled{}, Polled{}, true},
		"another filter": {Polled{Only: "x"}, Polled{Only: "y"}, false},
	} {
		a, b := c.a.selectionKey(), c.b.selectionKey()
		if takeSameRows(a, b) != c.want || takeSameRows(b, a) != c.want {
			t.Errorf("%s: want %v for both", name, c.want)
		}
	}
}

func TestWhichAnswerEndsTheSearchForRivals(t *testing.T) {
	for name, c := range map[string]struct {
		tables int
		peer   Peer
		want   bool
	}{
		"a rival":                         {2, Peer{Token: "other", SameRows: true}, true},
		"a source of other rows":          {1, Peer{Token: "other"}, false},
		"a source that has never polled":  {1, Peer{SameRows: true}, false},
		"this source, for its only table": {1, Peer{Token: "own", SameRows: true}, true},
		"this source, for one of two":     {2, Peer{Token: "own", SameRows: true}, false},
	} {
		p := Poller{Token: "own", Tables: make([]Polled, c.tables)}
		if got := p.isDecisive(&c.peer); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
