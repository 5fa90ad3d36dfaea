package poller

import (
	"errors"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

func TestWhichPeerKeepsASourceFromStarting(t *testing.T) {
	for name, c := range map[string]struct {
		ownToken string
		peer     owner.Peer
		want     bool
	}{
		"an instance of this source":               {"t", owner.Peer{Source: "orders", Token: "t"}, false},
		"one whose name was cut short":             {"t", owner.Peer{Source: "ord", Token: "t"}, false},
		"one that also makes the first start":      {"", owner.Peer{Source: "orders"}, false},
		"the same name in another NATS account":    {"t", owner.Peer{Source: "orders", Token: "u"}, true},
		"another source that has never polled":     {"t", owner.Peer{Source: "staging"}, false},
		"another source, and neither has polled":   {"", owner.Peer{Source: "staging"}, true},
		"another source, and only that has polled": {"", owner.Peer{Source: "staging", Token: "u"}, true},
	} {
		if got := isRival(&owner.Poller{Source: "orders", Token: c.ownToken}, &c.peer); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestWhichStartingPeerCountsAsTheSameSource(t *testing.T) {
	firstStart := time.Unix(1, 0)
	for name, c := range map[string]struct {
		ownToken, token, source string
		after                   time.Duration
		want                    bool
	}{
		"it has the same token":                    {"t", "t", "orders", time.Hour, true},
		"this instance has no token to compare":    {"", "u", "staging", time.Hour, true},
		"it has another token":                     {"t", "u", "orders", time.Second, false},
		"it has asked before the token was stored": {"t", "", "orders", time.Second, true},
		"it has no token, and another name":        {"t", "", "staging", time.Second, false},
		"it has no token long after that":          {"t", "", "orders", time.Hour, false},
	} {
		p := newPresence(&owner.Poller{Source: "orders", Token: c.ownToken, Since: firstStart})
		if got := p.isSibling(c.token, c.source, firstStart.Add(c.after)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestAPollerStopsIfAnotherServerHasClaimedItsSource(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.open(bySequence)
	here, err := p.res.Source.ReadServer(t.Context(), p.db.Conn)
	s.must(err)
	_, err = p.res.Source.NewGuard().Renew(t.Context(), s.conn, &owner.Server{Started: time.Unix(1, 0)})
	s.must(err)

	if err := renewClaim(t.Context(), p.res, &here); !errors.Is(err, errorpolicy.ErrConcurrentStart) {
		t.Errorf("got %v", err)
	}
}
