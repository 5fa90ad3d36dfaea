package history

import (
	"maps"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

var (
	me       = publish.Identity{SystemID: "7", DatabaseOID: 5, Database: "app", Slot: "tidegate"}
	accepted = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
)

func pos(timeline uint32, commit decoder.LSN) event.Position {
	return event.Position{Timeline: timeline, Commit: commit}
}

func before(timeline uint32, lsn decoder.LSN) event.Position {
	return event.Position{Timeline: timeline, Commit: lsn - 1, Index: math.MaxUint32}
}

// The server is on timeline 3. The slot was confirmed up to 0/5100, and the WAL ends at 0/8000.
func TestCheckpointIsRebasedToTheSlot(t *testing.T) {
	history, err := slot.ParseHistory(3, "1\t0/2000\tx\n2\t0/4000\tx\n")
	if err != nil {
		t.Fatal(err)
	}
	mark := publish.Mark{Seq: 40, MsgID: "app/t/40"}
	whole := Stream{Name: "S", Last: 50, Before: 45}
	lost := whole
	lost.Lost = &publish.LostError{Stream: "S", From: 1, To: 40, Reason: "it was recreated"}
	lost.Last, lost.Before = 3, 3
	gone := Stream{Name: "S", Missing: true, Lost: &publish.LostError{Stream: "S", From: 1, To: 40, Reason: "gone"}}
	for _, tc := range []struct {
		name        string
		none        bool
		identity    publish.Identity
		w           event.Position
		confirmable decoder.LSN
		confirmed   decoder.LSN // 0 means 0/5100
		stream      Stream
		events      []Event
		wantW       event.Position
		wantUpto    decoder.LSN
		wantMarks   map[string]publish.Mark
		wantOther   map[string]uint64
		wantFinding string
	}{
		{name: "no divergence", identity: me, w: pos(3, 0x5000), confirmable: 0x5200, stream: whole, wantW: pos(3, 0x5000), wantUpto: 0x5200, wantMarks: map[string]publish.Mark{"S": mark}},
		{name: "stream recreated", identity: me, w: pos(3, 0x5000), confirmable: 0x5200, stream: lost, wantW: pos(3, 0x5000), wantUpto: 0x5200, wantMarks: map[string]publish.Mark{"S": {Seq: 3}}, wantFinding: "1 to 40"},
		{name: "stream recreated, the checkpoint ahead of the slot", identity: me, w: pos(3, 0x5150), confirmable: 0x5200, stream: lost, wantW: before(3, 0x5100), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 3}}, wantFinding: "sequences 1 to 40"},
		{name: "stream missing, the checkpoint at the slot's position", identity: me, w: pos(3, 0x5100), confirmable: 0x5200, stream: gone, wantW: before(3, 0x5100), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{}, wantFinding: "1 to 40"},
		{name: "stream missing, the slot on the timeline before", identity: me, w: pos(3, 0x5150), confirmable: 0x5200, confirmed: 0x3000, stream: gone, wantW: before(2, 0x3000), wantUpto: 0x3000, wantMarks: map[string]publish.Mark{}, wantFinding: "sequences 1 to 40"},
		{name: "stream missing, promoted", identity: me, w: pos(2, 0x4500), confirmable: 0x4600, confirmed: 0x3000, stream: gone, wantW: before(2, 0x3000), wantUpto: 0x3000, wantMarks: map[string]publish.Mark{}, wantOther: map[string]uint64{}, wantFinding: "sequences 1 to 40"},
		{name: "stream missing", identity: me, w: pos(3, 0x5000), confirmable: 0x5200, stream: gone, wantW: pos(3, 0x5000), wantUpto: 0x5200, wantMarks: map[string]publish.Mark{}, wantFinding: "1 to 40"},
		{name: "checkpoint missing", none: true, stream: whole, wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 45}}, wantFinding: "no checkpoint"},
		{name: "checkpoint missing, database restored", none: true, stream: whole, events: []Event{{}}, wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 45}}, wantOther: map[string]uint64{"S": 50}, wantFinding: "no checkpoint"},
		{name: "checkpoint behind the slot", identity: me, w: pos(3, 0x4800), confirmable: 0x4900, stream: whole, wantW: pos(3, 0x4800), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": mark}, wantFinding: "0/4900"},
		{name: "promoted, the slot new", identity: me, w: pos(2, 0x4500), confirmable: 0x4600, stream: whole, wantW: before(2, 0x4000), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": mark}, wantOther: map[string]uint64{"S": 50}, wantFinding: "a slot can send rows only from 0/5100"},
		{name: "restored", identity: me, w: pos(3, 0x9000), confirmable: 0x9100, stream: whole, wantW: before(3, 0x5100), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 45}}, wantOther: map[string]uint64{"S": 50}, wantFinding: "WAL ends at 0/8000"},
		{name: "restored to before a promotion", identity: me, w: pos(4, 0x5050), confirmable: 0x9100, stream: whole, wantW: before(3, 0x5100), wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 45}}, wantOther: map[string]uint64{"S": 50}, wantFinding: "timeline 4"},
		{name: "upgraded", identity: publish.Identity{SystemID: "6", DatabaseOID: 5, Database: "app", Slot: "tidegate"}, w: pos(9, 0x9000), confirmable: 0x9100, stream: whole, wantUpto: 0x5100, wantMarks: map[string]publish.Mark{"S": {Seq: 50}}, wantOther: map[string]uint64{"S": 50}, wantFinding: "system 6"},
		{name: "another slot", identity: publish.Identity{SystemID: "7", DatabaseOID: 5, Database: "app", Slot: "old"}, w: pos(3, 0x5000), confirmable: 0x5200, stream: whole, wantW: pos(3, 0x5000), wantUpto: 0x5200, wantMarks: map[string]publish.Mark{"S": mark}, wantFinding: "slot old"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var cp *publish.Checkpoint
			if !tc.none {
				cp = &publish.Checkpoint{Source: "app", Identity: tc.identity, Position: tc.w, Confirmable: tc.confirmable, Streams: map[string]publish.Mark{"S": mark}}
			}
			s := &Server{Identity: me, Timeline: 3, WALEnd: 0x8000, Confirmed: 0x5100, History: history}
			if tc.confirmed > 0 {
				s.Confirmed = tc.confirmed
			}
			p := Rebase("app", cp, s, []Stream{tc.stream}, tc.events, nil, accepted)
			n := p.Next
			if n.Position != tc.wantW || n.Confirmable != tc.wantUpto || !reflect.DeepEqual(n.Streams, tc.wantMarks) || !reflect.DeepEqual(n.ForeignUpTo, tc.wantOther) {
				t.Errorf("got position %s, confirmable %s, marks %v, other history %v", n.Position, n.Confirmable, n.Streams, n.ForeignUpTo)
			}
			if n.Identity != me || n.AcceptedAt != accepted || s.Diverged(n) != nil || n.Confirmable < s.Confirmed {
				t.Errorf("a bridge would refuse %+v", n)
			}
			var found strings.Builder
			for _, f := range p.Findings {
				found.WriteString(f.What + f.Lost)
			}
			if (tc.wantFinding == "") != (len(p.Findings) == 0) || !strings.Contains(found.String(), tc.wantFinding) {
				t.Errorf("found %q, want %q", found.String(), tc.wantFinding)
			}
		})
	}
}

// One of two streams was lost. The slot sends the rows of both again, and the intact stream must still recognize its own.
func TestRebaseKeepsWhatAnIntactStreamHolds(t *testing.T) {
	s := &Server{Identity: me, Timeline: 1, WALEnd: 0x8000, Confirmed: 0x5100}
	s.History, _ = slot.ParseHistory(1, "")
	cp := &publish.Checkpoint{
		Source: "app", Identity: me, Position: pos(1, 0x6000), Confirmable: 0x6100,
		Streams: map[string]publish.Mark{"A": {Seq: 40, MsgID: "app/t/40"}, "B": {Seq: 70, MsgID: "app/t/70"}},
		Lost:    map[string]uint64{"B": 7},
	}
	emptied := Stream{Name: "A", Last: 44, Before: 44, Lost: &publish.LostError{Stream: "A", From: 1, To: 44}, Purged: true}
	whole := Stream{Name: "B", Last: 75, Before: 61}
	n := Rebase("app", cp, s, []Stream{emptied, whole}, nil, nil, accepted).Next
	if n.Position != before(1, 0x5100) || n.Confirmable != 0x5100 || s.Diverged(n) != nil {
		t.Errorf("got position %s, confirmable %s", n.Position, n.Confirmable)
	}
	if want := map[string]publish.Mark{"A": {Seq: 44}, "B": {Seq: 61}}; !reflect.DeepEqual(n.Streams, want) {
		t.Errorf("got marks %v, want %v", n.Streams, want)
	}
	if want := map[string]uint64{"A": 44, "B": 7}; !reflect.DeepEqual(n.Lost, want) {
		t.Errorf("got lost %v, want %v", n.Lost, want)
	}
	if next := Rebase("app", n, s, []Stream{{Name: "A", Last: 44}, whole}, nil, nil, accepted).Next; !reflect.DeepEqual(next.Lost, n.Lost) {
		t.Errorf("a second acceptance leaves lost %v of %v", next.Lost, n.Lost)
	}

	whole.Fingerprint.Consumed = true
	p := Rebase("app", cp, s, []Stream{emptied, whole}, nil, nil, accepted)
	if len(p.Findings) != 2 || !strings.Contains(p.Findings[0].Lost, "stored twice") {
		t.Errorf("no finding for a stream whose consumed messages cannot be compared: %+v", p.Findings)
	} else if p.Findings[0].Purged || !p.Findings[1].Purged {
		t.Errorf("the purge is not that of stream A: %+v", p.Findings)
	}
}

func TestRebaseKeepsNoSequenceThatAStreamWillUseAgain(t *testing.T) {
	type marks = map[string]publish.Mark
	type sequences = map[string]uint64
	checkpoint := func() *publish.Checkpoint {
		return &publish.Checkpoint{
			Source: "app", Identity: me, Position: pos(3, 0x5000), Confirmable: 0x5200, CommittedAt: accepted.Add(-time.Hour),
			Phase: "initial", Overlaps: true, Subjects: map[string][]string{"intact": {"a.>"}},
			Streams:     marks{"gone": {Seq: 40}, "restored": {Seq: 40}, "purged": {Seq: 40}, "intact": {Seq: 40}},
			InitialFrom: marks{"gone": {Seq: 10}, "restored": {Seq: 10}, "purged": {Seq: 10}, "intact": {Seq: 10}},
			ForeignUpTo: sequences{"gone": 20, "restored": 20, "purged": 20, "intact": 20},
			Lost:        sequences{"gone": 30, "restored": 30, "intact": 30},
		}
	}
	streams := []Stream{
		{Name: "gone", Missing: true, Lost: &publish.LostError{}},
		{Name: "restored", Last: 5, Before: 4, Lost: &publish.LostError{}},
		{Name: "purged", Last: 50, Before: 49, Lost: &publish.LostError{}, Fingerprint: publish.Fingerprint{First: 45}},
		{Name: "intact", Last: 50, Before: 49},
		{Name: "added", Last: 9, Before: 8},
	}

	want := checkpoint()
	want.AcceptedAt, want.CommittedBy = accepted, accepted
	want.Streams = marks{"restored": {Seq: 4}, "purged": {Seq: 49}, "intact": {Seq: 40}, "added": {Seq: 8}}
	want.InitialFrom = marks{"restored": {Seq: 5}, "purged": {Seq: 10}, "intact": {Seq: 10}}
	want.ForeignUpTo = sequences{"restored": 5, "purged": 20, "intact": 20}
	want.Lost = sequences{"restored": 5, "purged": 50, "intact": 30}
	want.Fingerprints = map[string]publish.Fingerprint{"restored": {}, "purged": {First: 45}, "intact": {}, "added": {}}

	cp := checkpoint()
	p := Rebase("app", cp, promoted(t), streams, nil, nil, accepted)
	if !reflect.DeepEqual(p.Next, want) || len(p.Findings) != 3 {
		t.Errorf("found %v\ngot  %+v\nwant %+v", p.Findings, p.Next, want)
	}
	if !reflect.DeepEqual(cp, checkpoint()) {
		t.Errorf("the old checkpoint has become %+v", cp)
	}
}

func TestAnUndoneTransactionVoidsTheOrderOfEveryStream(t *testing.T) {
	cp := &publish.Checkpoint{Identity: me, Position: pos(3, 0x5000), Confirmable: 0x5200, ForeignUpTo: map[string]uint64{"A": 20}}
	streams := []Stream{{Name: "unused", Missing: true}, {Name: "A", Last: 50}, {Name: "B", Last: 60}}
	for name, c := range map[string]struct {
		events   []Event
		parked   []string
		findings int
	}{
		"an event that was accepted": {events: []Event{{Stream: "A", Seq: 20}}},
		"a later event":              {events: []Event{{Stream: "A", Seq: 20}, {Stream: "A", Seq: 21}}, findings: 1},
		"an event of another stream": {events: []Event{{Stream: "B", Seq: 1}}, findings: 1},
		"a parked row":               {parked: []string{"public.outbox:1"}, findings: 1},
	} {
		want := cp.ForeignUpTo
		if c.findings > 0 {
			want = map[string]uint64{"A": 50, "B": 60}
		}
		p := Rebase("app", cp, promoted(t), streams, c.events, c.parked, accepted)
		if len(p.Findings) != c.findings || !maps.Equal(p.Next.ForeignUpTo, want) {
			t.Errorf("%s: found %v; foreign up to %v", name, p.Findings, p.Next.ForeignUpTo)
		}
	}
}
