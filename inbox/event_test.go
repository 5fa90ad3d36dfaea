package inbox

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestDifferentEventsAndAggregatesStayApart(t *testing.T) {
	long := strings.Repeat("x", 3000)
	taken := map[string]bool{}
	for _, c := range [][3]string{
		{"app/t/1", "order", "1"},
		{"other/t/1", "order", "1"},
		{"app/u/1", "order", "1"},
		{"app/t/2", "user", "1"},
		{"app/t/a%2Fb", "order/a", "b"},
		{"app/t/a/b", "order", "a/b"},
		{"app/t/" + long + "1", "order", long + "1"},
		{"app/t/" + long + "2", "order", long + "2"},
	} {
		header := nats.Header{nats.MsgIdHdr: {c[0]}, "Tidegate-Aggregate-Type": {c[1]}, "Tidegate-Aggregate-Id": {c[2]}}
		e := newEvent("here", header, nil, "")
		for _, stored := range []string{e.key, e.aggregate} {
			if taken[stored] || len(stored) > 2000 {
				t.Errorf("%.40q is taken, or too long for an index", stored)
			}
			taken[stored] = true
		}
		if moved := newEvent("there", header, nil, ""); moved.aggregate != e.aggregate {
			t.Errorf("%.40q loses its order when its subject changes", e.aggregate)
		}
		if e.Data == nil {
			t.Error("an empty payload has become NULL")
		}
	}
}

func TestMessageOfAnotherPublisherBelongsToItsSubject(t *testing.T) {
	for name, header := range map[string]nats.Header{
		"no aggregate":             {nats.MsgIdHdr: {"a/b/c"}},
		"a marker without a table": {nats.MsgIdHdr: {"7"}, "Tidegate-Marker": {"truncated"}},
	} {
		if e := newEvent("here", header, nil, ""); e.aggregate != "here" || e.Marker != "" {
			t.Errorf("%s: the aggregate is %q, and the marker %q", name, e.aggregate, e.Marker)
		}

		// It is left to the owner of its partition, and does not wait for that one as a marker would.
		g := &group{Partitions: []partition{{Owner: "other"}}}
		s := &session{Consumer: quietConsumer(nil), lease: &lease{}, queue: newQueue(streamPlace{}, 1), share: &share{member: "own", start: g}}
		s.share.latest.Store(g)
		if wanted, err := s.wants(stopped(t), &nats.Msg{Subject: "here", Header: header}, streamPlace{seq: 1}); wanted || err != nil {
			t.Errorf("%s: wants = %t, %v", name, wanted, err)
		}
	}
}
