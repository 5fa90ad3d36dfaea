package owner

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

func startedAt(second int64) Server {
	return Server{Started: time.Unix(second, 0), OID: 5, Timeline: 1, Address: "db:5432", Bridge: "host"}
}

func TestHowLongTheClaimOfAnotherServerIsWatched(t *testing.T) {
	here := startedAt(2)
	running := startedAt(1)
	stopped := func(host, address string, oid uint32) Server {
		return Server{Stopped: true, Bridge: host, Address: address, OID: oid}
	}
	for _, tc := range []struct {
		name      string
		polls     bool
		claimant  Server
		age, want time.Duration
	}{
		{name: "a fresh claim is watched for its whole lease", claimant: running, want: 8 * time.Second},
		{name: "a poller has a longer lease", polls: true, claimant: running, want: 15 * time.Second},
		{name: "an older claim is watched for the rest of its lease", claimant: running, age: 2 * time.Second, want: 6 * time.Second},
		{name: "a clock that is ahead does not lengthen the lease", claimant: running, age: -time.Hour, want: 8 * time.Second},
		{name: "a claim that may only seem expired is watched for one renewal", claimant: running, age: 68 * time.Second, want: 3 * time.Second},
		{name: "a claim that has expired by any clock is not watched", claimant: running, age: 69 * time.Second},
		{name: "a bridge does not wait after its own clean stop", claimant: stopped("host", "db:5432", 5)},
		{name: "a clean stop on another host proves nothing", claimant: stopped("other", "db:5432", 5), want: 8 * time.Second},
		{name: "a clean stop at another address proves nothing", claimant: stopped("host", "copy:5432", 5), want: 8 * time.Second},
		{name: "a clean stop in another database proves nothing", claimant: stopped("host", "db:5432", 6), want: 8 * time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := Guard{Polls: tc.polls}
			if got := g.watchFor(&tc.claimant, &here, tc.age); got != tc.want {
				t.Errorf("watched for %s, want %s", got, tc.want)
			}
		})
	}
}

func TestWhichClaimsAPollerReplaces(t *testing.T) {
	expired := time.Unix(100, 0)
	later := time.Unix(102, 0)
	var g Guard
	g.Saw(new(startedAt(1)))
	g.Saw(new(startedAt(2)))
	g.noteExpired(&claim{startedAt(3), expired})
	for _, tc := range []struct {
		name   string
		stored claim
		want   bool
	}{
		{"it claims a source that has no claim", claim{}, true},
		{"it renews the claim of its server", claim{startedAt(2), later}, true},
		{"it replaces that of the server it had before a failover", claim{startedAt(1), later}, true},
		{"it replaces a foreign claim that it has seen expire", claim{startedAt(3), expired}, true},
		{"it leaves a foreign claim that was renewed since", claim{startedAt(3), later}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := g.mayReplace(&tc.stored); got != tc.want {
				t.Errorf("mayReplace = %t, want %t", got, tc.want)
			}
		})
	}
}

func TestWhichServerIsACopy(t *testing.T) {
	original := startedAt(1)
	rival := startedAt(2)
	promoted := rival
	promoted.Timeline++
	contest := Contest{Owner: original, Rival: rival}
	ownedBy := func(s Server) *publish.Checkpoint { return &publish.Checkpoint{Server: s.Encode()} }
	for _, tc := range []struct {
		name       string
		here       Server
		checkpoint *publish.Checkpoint
		want       bool
	}{
		{"a server that has run beside the owner is a copy", rival, ownedBy(original), true},
		{"a promoted standby is none", promoted, ownedBy(original), false},
		{"a server that was never refused is none", startedAt(3), ownedBy(original), false},
		{"a rival that owns the source by now is none", rival, ownedBy(rival), false},
		{"a checkpoint without a server proves nothing", rival, &publish.Checkpoint{}, false},
		{"a missing checkpoint proves nothing", rival, nil, false},
		{"a damaged name proves nothing", rival, &publish.Checkpoint{Server: []byte(`[]`)}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := contest.IsCopy(&tc.here, tc.checkpoint); got != tc.want {
				t.Errorf("IsCopy = %t, want %t", got, tc.want)
			}
		})
	}
}

func TestACopyOfTheDatabaseOnTheSameServerIsARival(t *testing.T) {
	original, copied := startedAt(1), startedAt(1)
	copied.OID++
	var g Guard
	g.Saw(&copied)
	if g.mayReplace(&claim{original, time.Now()}) || !copied.Differs(&publish.Checkpoint{Server: original.Encode()}) {
		t.Error("the copy is taken for the original")
	}
}

func TestADamagedNameIsNotTakenForThisServer(t *testing.T) {
	here := startedAt(1)
	if !here.Differs(&publish.Checkpoint{Server: []byte(`[]`)}) || here.Differs(&publish.Checkpoint{}) {
		t.Error("a damaged name is confused with an absent one")
	}
}
