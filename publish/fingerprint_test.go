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
		{"limits explain a later beginning", Fingerprint{Seq: 3, Limited: true}, streamInfo{state: shortened, config: limited}, true},
		{"limits do not explain an empty stream", Fingerprint{Seq: 3, Limited: true}, streamInfo{state: empty, config: limited}, false},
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
