package inbox

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestGroupIsAsFarAsItsSlowestPartition(t *testing.T) {
	g := group{Partitions: []partition{
		{Owner: "a", Stream: "s", Seq: 9, Stored: 90, Seen: 9},
		{Owner: "b", Stream: "s", Seq: 2, Stored: 20, Seen: 3},
		{Owner: "a", Stream: "s", Seq: 1, Stored: 10, Seen: 1},
		{Owner: "a", Stream: "s", Seq: 9, Stored: 15, Seen: 9}, // from before a restore
		{Owner: "a", Stream: "former", Seq: 9, Stored: 90, Seen: 9},
	}}
	if got := earliest(g.Partitions); got.Stream != "" {
		t.Errorf("partitions of two streams are at %+v", got)
	}

	at := partition{Owner: "a", Stream: "s", Seq: 5, Stored: 50, Seen: 5, Marker: 6}
	want := []partition{g.Partitions[0], g.Partitions[1], at, at, at}
	want[0].Marker = 6
	g.advance(at)
	if !slices.Equal(g.Partitions, want) {
		t.Errorf("got %+v, want %+v", g.Partitions, want)
	}
	if got := earliest(g.Partitions); got.Seq != 2 || got.Stored != 20 || got.Seen != 3 {
		t.Errorf("the group is at %+v", got)
	}

	g.leave("a")
	if g.Partitions[2].hasReached("s", streamPlace{6, 60}) {
		t.Error("a member that has left still waits at its marker")
	}
}

func TestPartitionsGoToMembersThatReachTheirApplication(t *testing.T) {
	g := group{Partitions: make([]partition, 5)}
	for _, step := range []struct {
		unable string
		a, b   int
	}{{"", 3, 2}, {"a", 0, 5}, {"ab", 3, 2}, {"b", 5, 0}} {
		for _, id := range strings.Split("ababab", "") {
			g.beat(id, strings.Contains(step.unable, id))
			g.balance(id)
		}
		if len(g.owned("a")) != step.a || len(g.owned("b")) != step.b {
			t.Errorf("%+v: got %+v", step, g.Partitions)
		}
	}
}

func TestGroupOutlastsASilentMemberAndARestore(t *testing.T) {
	t.Parallel()
	s := newServers(t).activate(t, singly, Config{Partitions: 2})
	s.stop(0)
	join := func(id string) *group {
		g, err := s.updateGroup(t.Context(), s.store, id, func(g *group) {
			g.beat(id, false)
			g.balance(id)
		})
		succeed(t, err)
		return g
	}
	before := join("silent")
	s.update(`sharing SET state = jsonb_set(state, '{members,0,beat}', '"2000-01-01T00:00:00Z"')`)
	g := join("next")
	if len(g.owned("next")) != 2 {
		t.Fatalf("the silent member keeps partitions: %+v", g)
	}
	s.wantRows("active", "holder <> '"+before.holder+"'")

	s.share = &share{member: "next", start: g, end: func() {}}
	s.share.latest.Store(g)
	succeed(t, s.save(t.Context(), s.store, streamPlace{5, 50}, 6, false))
	s.wantRows("reader", "(seq, stored, seen) = (5, 50, 6)")
	if !s.share.ending {
		t.Error("a session goes on under a former lease")
	}

	s.update(`sharing SET state = jsonb_set(state, '{partitions,1,seq}', '2')`)
	if err := s.save(t.Context(), s.store, streamPlace{7, 70}, 7, false); !errors.Is(err, errTakenOver) {
		t.Errorf("a save after a restore ended with %v", err)
	}
	s.wantRows("reader", "seq = 2")
}
