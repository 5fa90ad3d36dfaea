package publish

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestWhenTheStateOfAStreamIsEnough(t *testing.T) {
	whole := State{First: 1, Last: 9, Messages: 9}
	shortened := State{First: 5, Last: 9, Messages: 5}
	empty := State{First: 10, Last: 9}
	limited := jetstream.StreamConfig{MaxMsgsPerSubject: 1}
	consumed := jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}
	for _, c := range []struct {
		name   string
		before Fingerprint
		now    streamInfo
		want   bool
	}{
		{"nothing was removed", Fingerprint{Seq: 3}, streamInfo{state: whole}, true},
		{"a first message has to be read", Fingerprint{}, streamInfo{state: whole}, false},
		{"the stream was created again", Fingerprint{Seq: 3}, streamInfo{state: whole, created: time.Unix(1, 0)}, false},
		{"the stream ends too early", Fingerprint{Seq: 3}, streamInfo{state: State{First: 1, Last: 8, Messages: 8}}, false},
		{"the limits have changed", Fingerprint{Seq: 3}, streamInfo{state: whole, config: limited}, false},
		{"the beginning is gone", Fingerprint{Seq: 3}, streamInfo{state: shortened}, false},
		{"limits explain a later beginning", Fingerprint{Seq: 3, Limited: true, SubjectLimit: SubjectLimit{Holds: true}}, streamInfo{state: shortened, config: limited}, true},
		{"limits do not explain an empty stream", Fingerprint{Seq: 3, Limited: true, SubjectLimit: SubjectLimit{Holds: true}}, streamInfo{state: empty, config: limited}, false},
		{"consumers explain an empty stream", Fingerprint{Seq: 3, Consumed: true}, streamInfo{state: empty, config: consumed}, true},
	} {
		if got := c.before.provesIntact(&c.now, Mark{Seq: 9, MsgID: "id"}); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}

func TestWhichLimitsRemoveMessages(t *testing.T) {
	for _, c := range []struct {
		config jetstream.StreamConfig
		want   bool
	}{
		{jetstream.StreamConfig{}, false},
		{jetstream.StreamConfig{MaxMsgs: 1}, true},
		{jetstream.StreamConfig{MaxBytes: 1}, true},
		{jetstream.StreamConfig{MaxMsgs: 1, Discard: jetstream.DiscardNew}, false},
		{jetstream.StreamConfig{MaxBytes: 1, Discard: jetstream.DiscardNew}, false},
		{jetstream.StreamConfig{MaxMsgsPerSubject: 1, Discard: jetstream.DiscardNew}, true},
		{jetstream.StreamConfig{AllowRollup: true}, true},
	} {
		var f Fingerprint
		if f.recordStream(&streamInfo{config: c.config}); f.Limited != c.want {
			t.Errorf("%+v: got %v", c.config, f.Limited)
		}
	}
}

// Our newest message is at sequence 9. It was stored an hour ago, and is gone.
func TestWhenOnlyAPurgeExplainsAMissingMessage(t *testing.T) {
	type config = jetstream.StreamConfig
	empty, refilled := State{First: 10, Last: 9}, State{First: 10, Last: 10, Messages: 1}
	for name, c := range map[string]struct {
		then  Fingerprint
		now   config
		state State
		want  bool
	}{
		"no limit":                          {Fingerprint{}, config{}, refilled, true},
		"it was the first message":          {Fingerprint{First: 9}, config{}, empty, true},
		"its removal was checked":           {Fingerprint{First: 10}, config{}, empty, false},
		"older messages remain":             {Fingerprint{}, config{}, State{First: 8, Last: 9, Messages: 1}, false},
		"too young to expire":               {Fingerprint{MaxAge: 61 * time.Minute}, config{MaxAge: 61 * time.Minute}, empty, true},
		"expired under the former limit":    {Fingerprint{MaxAge: time.Hour}, config{}, empty, false},
		"expired under the present limit":   {Fingerprint{}, config{MaxAge: time.Hour}, empty, false},
		"consumed under the former policy":  {Fingerprint{Consumed: true}, config{}, empty, false},
		"consumed under the present policy": {Fingerprint{}, config{Retention: jetstream.InterestPolicy}, empty, false},
		"displaced under the former limit":  {Fingerprint{Limited: true}, config{}, refilled, false},
		"displaced under the present limit": {Fingerprint{}, config{MaxMsgs: 1}, refilled, false},
		"nothing has displaced it":          {Fingerprint{Limited: true}, config{MaxMsgs: 1}, empty, true},
	} {
		c.then.Seq, c.then.StoredAt = 9, time.Unix(0, 0)
		info := &streamInfo{config: c.now, state: c.state, now: time.Unix(3600, 0)}
		if got := c.then.isPurged(info, Mark{Seq: 9}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
