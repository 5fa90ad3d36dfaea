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

func TestPartitionsStayOnlyWithRightfulMembers(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	t.Run("a silent member and a restore", func(t *testing.T) { groupOutlastsASilentMemberAndARestore(t, v.activateGroup(t)) })

	for name, replace := range map[string]func(*stepped){
		"members with other subjects": func(s *stepped) { s.update("reader SET subjects = 'other'") },
		"members of another stream":   func(s *stepped) { s.update("reader SET stream = 'other', holder = gen_random_uuid()") },
		"a handler that never ends": func(s *stepped) {
			s.share.ending = true
			s.stats.stalled.Add(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := v.activateGroup(t)
			s.join("own")
			replace(s)
			if err := s.save(t.Context(), s.store, streamPlace{}, 0, false); !errors.Is(err, errTakenOver) {
				t.Errorf("the save ended with %v, want the loss of the partitions", err)
			}
		})
	}

	t.Run("a successor in another stream", func(t *testing.T) {
		s := v.activateGroup(t)
		s.update("reader SET stream = 'former'")
		s.admitted = tenure{"former", s.lease.holder}
		if g := s.join("own"); len(g.owned("own")) != 2 {
			t.Errorf("an instance that was admitted lacks partitions: %+v", g)
		}
	})
}

// activateGroup returns a session of a consumer with two partitions, whose lease is free.
func (v *servers) activateGroup(t *testing.T) *stepped {
	t.Helper()
	s := v.activate(t, singly, Config{Partitions: 2})
	s.stop(0)
	return s
}

// join makes the session that of a new member, which takes its share of the partitions.
func (s *stepped) join(id string) *group {
	s.t.Helper()
	g, err := s.updateGroup(s.t.Context(), s.store, id, func(g *group) {
		g.beat(id, false)
		g.balance(id)
	})
	succeed(s.t, err)
	s.share = &share{member: id, start: g, end: func() {}}
	s.share.latest.Store(g)
	return g
}

func groupOutlastsASilentMemberAndARestore(t *testing.T, s *stepped) {
	before := s.join("silent")
	s.update(`sharing SET state = jsonb_set(state, '{members,0,beat}', '"2000-01-01T00:00:00Z"')`)
	g := s.join("next")
	if len(g.owned("next")) != 2 {
		t.Fatalf("the silent member keeps partitions: %+v", g)
	}
	s.wantRows("active", "holder <> '"+before.holder+"'")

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
