package consumers

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func minute(n int) time.Time { return time.Date(2026, 1, 1, 0, n, 0, 0, time.UTC) }

func TestWhichTwoLooksShowALoss(t *testing.T) {
	// The messages 11 to 20 were stored at minute 0, and max_age is an hour.
	waiting := look{At: minute(59), Oldest: 11, Stored: minute(0), Stuck: true, Position: 10, Steps: 10, Undelivered: 10, Last: 20}
	inFlight := look{At: minute(59), Oldest: 11, Stored: minute(0), Stuck: true, Position: 20, Steps: 30, Last: 20}
	moving := inFlight
	moving.Stuck = false
	longAgo := inFlight
	longAgo.At = minute(20)
	idle := look{At: minute(59), Position: 10, Steps: 10, Last: 10}
	unfiltered := idle
	unfiltered.Dense = true
	for _, c := range []struct {
		name     string
		was, now look
		want     certainty
	}{
		{"there is no earlier look", look{}, look{first: 21, Position: 20}, noLoss},
		{"the message is still there", waiting, look{first: 1, Oldest: 11, Position: 10, Steps: 10, Undelivered: 10}, noLoss},
		{"undelivered messages expire", waiting, look{first: 21, Position: 10, Steps: 10}, certain},
		{"they expire while the stream is read", waiting, look{first: 1, Position: 10, Steps: 10}, certain},
		{"they expire in a work queue", waiting, look{first: 21, Position: 10, Steps: 10, removesAcked: true}, certain},
		{"it reads the rest afterwards", waiting, look{first: 16, Position: 20, Steps: 15}, certain},
		{"it reads all at the last moment", waiting, look{first: 21, Position: 20, Steps: 20}, noLoss},
		{"its filter is changed", waiting, look{first: 21, Position: 10, Steps: 10, Filter: "other"}, noLoss},
		{"a failing message expires", inFlight, look{first: 21, Position: 20, Steps: 33}, probable},
		{"a work queue removes it", inFlight, look{first: 21, Position: 20, Steps: 33, removesAcked: true}, noLoss},
		{"it was the oldest only once", moving, look{first: 21, Position: 20, Steps: 30}, noLoss},
		{"it had time to succeed", longAgo, look{first: 21, Position: 20, Steps: 33}, noLoss},
		{"a filter is quiet", idle, look{first: 21, Position: 20, Steps: 10}, noLoss},
		{"messages come and go between the looks", unfiltered, look{first: 16, Position: 20, Steps: 15}, certain},
		{"they are read in time", unfiltered, look{first: 16, Position: 20, Steps: 20}, noLoss},
		{"an inbox stays behind", look{At: minute(1), Oldest: 11, Position: 10}, look{inbox: true, first: 21, Position: 10}, certain},
	} {
		c.now.At = minute(61)
		c.now.Last = 20
		c.now.maxAge = time.Hour
		if got := lossBetween(c.was, c.now); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}

// sighting is a durable consumer with a filter. Its times are minutes, and message n was stored at minute n.
type sighting struct {
	at, created, oldest int
	deliveries          uint64
	givenUp             int64
	want                Level
}

func (v sighting) survey() *survey {
	c := &Consumer{Identity: Identity{Kind: Durable}, Subjects: []string{"a"}, MaxAge: time.Hour, GivenUp: v.givenUp}
	c.durable = &jetstream.ConsumerInfo{Created: minute(v.created), Delivered: jetstream.SequenceInfo{Consumer: v.deliveries}}
	if v.oldest > 0 {
		c.Oldest = minute(v.oldest)
		c.OldestSequence = uint64(v.oldest)
	}
	stream := &jetstream.StreamInfo{
		Config: jetstream.StreamConfig{Subjects: []string{"*"}},
		State:  jetstream.StreamState{FirstSeq: uint64(max(v.at-59, 1)), LastSeq: uint64(v.at)},
	}
	report := Report{At: minute(v.at), Consumers: []*Consumer{c}}
	return &survey{Report: report, reader: &Reader{}, streams: map[string]*jetstream.StreamInfo{"": stream}}
}

func TestTheRecordCarriesAJudgementToTheNextProcess(t *testing.T) {
	late := sighting{at: 59, oldest: 1, want: Critical}
	lost := sighting{at: 62, want: Critical}
	begun := sighting{at: 100, created: 100, oldest: 41, want: OK}
	for name, sightings := range map[string][]sighting{
		"a loss lasts for hours":        {late, lost, {at: 400, deliveries: 9, want: Critical}, {at: 430, deliveries: 9, want: OK}},
		"the consumer is created again": {late, lost, {at: 64, created: 63, want: OK}},
		"a given-up event expires":      {{at: 59, givenUp: 1, want: Warn}, {at: 400, want: Warn}, {at: 430, want: OK}},
		"a new consumer never reads":    {begun, {at: 101, created: 100, oldest: 42, want: OK}, {at: 115, created: 100, oldest: 56, want: Critical}},
		"a new consumer gains, and stops": {
			begun,
			{at: 115, created: 100, oldest: 66, deliveries: 25, want: OK},
			{at: 124, created: 100, oldest: 66, deliveries: 25, want: Critical},
		},
	} {
		record := []byte("null")
		for _, v := range sightings {
			var before memory
			err := json.Unmarshal(record, &before)
			if err != nil {
				t.Fatal(err)
			}
			s := v.survey()
			after := s.compare(before)
			s.judge()
			if s.Level != v.want {
				t.Errorf("%s, minute %d: got %s (%s), want %s", name, v.at, s.Level, s.Summary, v.want)
			}
			if record, err = json.Marshal(after.worthRecording(s.Consumers, 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestAHistoryEndsOnlyIfItsConsumerIsKnownToBeGone(t *testing.T) {
	s := survey{Report: Report{At: minute(1), Unseen: []Unseen{{Kind: Inbox}}}}
	last := look{At: minute(0)}
	after := s.compare(memory{"deleted": {Kind: Durable, Look: last}, "unseen": {Kind: Inbox, Look: last}})
	if _, kept := after["unseen"]; !kept || len(after) != 1 {
		t.Errorf("got %+v", after)
	}
}

func TestASecondLossKeepsTheBeginningOfTheFirst(t *testing.T) {
	first := look{At: minute(59), Oldest: 11, Stored: minute(0), Position: 10, Last: 30}
	second := look{At: minute(61), Oldest: 16, Stored: minute(2), Position: 10, Last: 30, first: 16}
	third := look{At: minute(63), Oldest: 21, Stored: minute(4), Position: 10, Last: 30, first: 21}
	got := loss{}.extend(first, second, false).extend(second, third, false).extend(third, third, true)
	if want := (loss{Seen: minute(63), Since: minute(0), Count: 10, UpTo: 20, Certain: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestNamesakesHaveHistoriesOfTheirOwn(t *testing.T) {
	var s survey
	for _, id := range []Identity{{}, {Stream: "other"}, {Kind: Inbox}, {Name: "other"}, {ByURL: true}} {
		s.Consumers = append(s.Consumers, &Consumer{Identity: id, unknown: "denied"})
	}
	s.compare(memory{Identity{}.key(): {Loss: loss{Count: 1}}})
	for i, c := range s.Consumers {
		if c.Lost != (i == 0) {
			t.Errorf("%+v has lost events: %t", c.Identity, c.Lost)
		}
	}
}
