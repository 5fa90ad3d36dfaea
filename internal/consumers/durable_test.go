package consumers

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestWhatNATSShowsOfADurableConsumer(t *testing.T) {
	type (
		settings = jetstream.ConsumerConfig
		state    struct {
			failing, givenUp int64
			dropped          uint64
			fates            string // of the messages 4, 5, 8 and 9
		}
	)
	for name, c := range map[string]struct {
		config      settings
		first       uint64
		redelivered int
		want        state
	}{
		"it works":                   {settings{}, 9, 0, state{0, 0, 0, "done unknown unknown waiting"}},
		"the stream overtakes it":    {settings{}, 10, 0, state{0, 0, 1, "done unknown unknown waiting"}},
		"its filter may be quiet":    {settings{FilterSubject: "a"}, 10, 0, state{0, 0, 0, "done unknown unknown waiting"}},
		"its filters take all":       {settings{FilterSubjects: []string{"a", "b"}}, 10, 0, state{0, 0, 1, "done unknown unknown waiting"}},
		"an event fails":             {settings{}, 1, 1, state{1, 0, 0, "done unknown unknown waiting"}},
		"events are given up":        {settings{MaxDeliver: 3}, 1, 5, state{2, 3, 0, "unknown unknown unknown waiting"}},
		"it does not acknowledge":    {settings{AckPolicy: jetstream.AckNonePolicy}, 1, 0, state{0, 0, 0, "unknown unknown unknown waiting"}},
		"it has begun at a sequence": {settings{OptStartSeq: 5}, 1, 0, state{0, 0, 0, "not_subscribed unknown unknown waiting"}},
		"it has begun at a time":     {settings{OptStartTime: new(minute(5))}, 1, 0, state{0, 0, 0, "not_subscribed unknown unknown waiting"}},
	} {
		info := &jetstream.ConsumerInfo{
			Config: c.config, NumPending: 10, NumAckPending: 2, NumRedelivered: c.redelivered,
			AckFloor: jetstream.SequenceInfo{Stream: 4}, Delivered: jetstream.SequenceInfo{Stream: 8, Consumer: 7},
		}
		var d Consumer
		d.setDurable(info, &jetstream.StreamInfo{Config: jetstream.StreamConfig{Subjects: []string{"a", "b"}}, State: jetstream.StreamState{FirstSeq: c.first}})
		if *d.Behind != 12 || d.after != 4 {
			t.Errorf("%s: %d events after %d are unfinished, want those without an acknowledgement too", name, *d.Behind, d.after)
		}

		var fates []string
		for _, seq := range []int{4, 5, 8, 9} {
			fates = append(fates, d.fateOf(t.Context(), Event{Subject: "a", Seq: uint64(seq), At: minute(seq)}).State)
		}
		got := state{d.Failing, d.GivenUp, d.Dropped, strings.Join(fates, " ")}
		if got != c.want || d.Lost != (c.want.dropped > 0) {
			t.Errorf("%s: got %+v, want %+v; lost: %t", name, got, c.want, d.Lost)
		}
	}
}

func TestOnlyTemporaryConsumersAreLeftOut(t *testing.T) {
	p := page{Missing: []string{"missing"}, Offline: map[string]string{"offline": "why"}, Consumers: []*jetstream.ConsumerInfo{
		{Name: "durable", Config: jetstream.ConsumerConfig{Durable: "durable", InactiveThreshold: time.Minute}},
		{Name: "temporary", Config: jetstream.ConsumerConfig{InactiveThreshold: time.Minute}},
		{Name: "lasting", Config: jetstream.ConsumerConfig{InactiveThreshold: time.Hour}},
		{Name: "endless"},
	}}
	got := map[string]Level{}
	for _, c := range p.consumers(&jetstream.StreamInfo{}) {
		got[c.Name], _ = c.judge(minute(0))
	}
	if !maps.Equal(got, map[string]Level{"durable": OK, "lasting": OK, "endless": OK, "missing": Unknown, "offline": Unknown}) {
		t.Errorf("got %v", got)
	}
}
