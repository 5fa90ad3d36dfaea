package inbox

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// These answer with a given state, which a real server has only for a moment, or after much work.
type (
	shownJetStream struct {
		jetstream.JetStream
		stream shownStream
	}
	shownStream struct {
		jetstream.Stream
		info *jetstream.StreamInfo
	}
	shownReader struct {
		jetstream.Consumer
		info *jetstream.ConsumerInfo
	}
)

func (j shownJetStream) Stream(context.Context, string) (jetstream.Stream, error) {
	return j.stream, nil
}
func (s shownStream) CachedInfo() *jetstream.StreamInfo                     { return s.info }
func (r shownReader) Info(context.Context) (*jetstream.ConsumerInfo, error) { return r.info, nil }

func (s shownStream) Info(context.Context, ...jetstream.StreamInfoOpt) (*jetstream.StreamInfo, error) {
	return s.info, nil
}

// sessionAt returns a session whose stream has this state.
func sessionAt(state jetstream.StreamState) *session {
	stream := shownStream{info: &jetstream.StreamInfo{State: state}}
	c := quietConsumer(nil)
	c.js = shownJetStream{stream: stream}
	return &session{Consumer: c, stream: stream, lease: &lease{stream: streamID(stream.info)}, queue: newQueue(streamPlace{}, 1)}
}

// A replica without a leader says that nothing is pending. If that counted, the unread messages could be dropped without a report.
func TestOnlyALeaderShowsThatNothingIsLeftToRead(t *testing.T) {
	for name, c := range map[string]struct {
		replicas int
		cluster  *jetstream.ClusterInfo
		believed bool
	}{
		"a single server":            {1, nil, true},
		"a leader":                   {3, &jetstream.ClusterInfo{Leader: "n1"}, true},
		"a replica without a leader": {3, &jetstream.ClusterInfo{}, false},
		"a replica without a group":  {3, nil, false},
	} {
		s := sessionAt(jetstream.StreamState{FirstSeq: 1, LastSeq: 9, Msgs: 9})
		info := &jetstream.ConsumerInfo{Config: jetstream.ConsumerConfig{Replicas: c.replicas}, Cluster: c.cluster}
		s.reader.Store(&reader{Consumer: shownReader{info: info}})
		succeed(t, s.lookAtStream(t.Context()))

		s.countMissed(0, 9) // The stream drops all of its messages.
		missed := s.stats.missed.Load()
		if (missed == 0) != c.believed || s.stats.lagRead.Load() != c.believed {
			t.Errorf("%s: %d messages are missed, and the lag is known: %t", name, missed, s.stats.lagRead.Load())
		}
	}
}

func TestOldestWaitingEventIsShownOnlyWhileItIsKnown(t *testing.T) {
	for _, c := range []struct{ active, read bool }{{true, true}, {true, false}, {false, true}} {
		consumer := quietConsumer(nil)
		consumer.stats.oldestWaiting.Store(5000)
		consumer.stats.active.Store(c.active)
		consumer.stats.parkedRead.Store(c.read)

		var want time.Time
		if c.active && c.read {
			want = time.Unix(5, 0)
		}
		if got := consumer.Progress().OldestWaiting; !got.Equal(want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
