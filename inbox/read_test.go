package inbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// readerLog records the kind of each reader, and the stream sequence at which it begins.
type readerLog struct {
	jetstream.JetStream
	readers []string
	// breaksSweep loses the first message of each sweep on its way.
	breaksSweep bool
}

func (j *readerLog) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	isSweep := len(cfg.FilterSubjects) == 0
	kind := "filters"
	if isSweep {
		kind = "sweep"
	}
	j.readers = append(j.readers, fmt.Sprint(kind, "@", cfg.OptStartSeq))

	consumer, err := j.JetStream.CreateConsumer(ctx, stream, cfg)
	if err == nil && isSweep && j.breaksSweep {
		_, err = consumer.Next()
	}
	return consumer, err
}

// messageRun is count messages of size bytes, whose subjects begin with prefix.
type messageRun struct {
	prefix      string
	count, size int
}

// storeRuns creates the stream S with these messages. It returns the sequences of those with the prefix "own".
func storeRuns(t *testing.T, js jetstream.JetStream, allowDirect bool, runs ...messageRun) (stream jetstream.Stream, own []uint64) {
	t.Helper()
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"own.*", "other.*"}, Storage: jetstream.MemoryStorage, AllowDirect: allowDirect}
	stream, err := js.CreateStream(t.Context(), config)
	succeed(t, err)
	t.Cleanup(func() { succeed(t, js.DeleteStream(context.WithoutCancel(t.Context()), "S")) })

	var seq uint64
	for _, run := range runs {
		for i := range run.count {
			succeed(t, js.Conn().Publish(fmt.Sprint(run.prefix, ".", i%sweepSubjects), make([]byte, run.size)))
			seq++
			if run.prefix == "own" {
				own = append(own, seq)
			}
		}
	}
	testkit.Drain(t, time.Minute, func() int {
		info, err := stream.Info(t.Context())
		succeed(t, err)
		return int(seq - info.State.LastSeq)
	}, "the messages are stored")
	return stream, own
}

func TestChangeOfReadersNeitherSkipsNorRepeats(t *testing.T) {
	t.Parallel()
	js := testkit.NATS(t).JetStream(t)
	for name, c := range map[string]struct {
		runs        []messageRun
		breaksSweep bool
		readers     string
	}{
		"a sparse part": {
			runs:    []messageRun{{"own", 100, 0}, {"other", sweepSlack + 100, 0}, {"own", 1200, 0}},
			readers: "filters@1 sweep@1 filters@2101 sweep@2401 filters@3401",
		},
		"a large message of another subject": {
			runs:    []messageRun{{"own", 100, 0}, {"other", 1, sweepBytes + 1}, {"own", 1000, 0}},
			readers: "filters@1 sweep@1 filters@101",
		},
		"a lost message": {runs: []messageRun{{"own", 1000, 0}}, breaksSweep: true, readers: "filters@1 sweep@1 filters@1"},
	} {
		t.Run(name, func(t *testing.T) {
			stream, own := storeRuns(t, js, false, c.runs...)
			created := &readerLog{JetStream: js, breaksSweep: c.breaksSweep}
			var log strings.Builder
			consumer := &Consumer{js: created, cfg: Config{Stream: "S", Subjects: []string{"own.*", "none.*"}}, log: slog.New(slog.NewTextHandler(&log, nil))}
			consumer.silence = time.Minute
			s := &session{Consumer: consumer, stream: stream, lease: &lease{}, queue: newQueue(streamPlace{}, 2*len(own))}

			if queued := s.readBacklog(t, len(own)); !slices.Equal(queued, own) {
				t.Errorf("the queue has the sequences %v, want %v", queued, own)
			}
			if got := strings.Join(created.readers, " "); got != c.readers {
				t.Errorf("the readers are %s, want %s", got, c.readers)
			}
			if warned := log.Len() > 0; warned != c.breaksSweep {
				t.Errorf("the log has %q", &log)
			}
		})
	}
}

// readBacklog reads until n events are queued, and a reader with filters waits for more. It returns their stream sequences.
func (s *session) readBacklog(t *testing.T, n int) (queued []uint64) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	go func() { done <- s.read(ctx) }()
	testkit.Drain(t, 20*time.Second, func() int { return n - s.queue.length() }, "the backlog is queued")
	testkit.Eventually(t, 20*time.Second, func() bool { return s.reader.Load().sweep == nil }, "the sweep has ended")
	stop()
	succeed(t, <-done)

	for _, e := range s.queue.unsaved {
		queued = append(queued, e.seq)
	}
	return queued
}

// failingStream fails the first request for a message with err.
type failingStream struct {
	jetstream.Stream
	err error
}

func (s *failingStream) GetMsg(ctx context.Context, seq uint64, options ...jetstream.GetMsgOpt) (*jetstream.RawStreamMsg, error) {
	if err := s.err; err != nil {
		s.err = nil
		return nil, err
	}
	return s.Stream.GetMsg(ctx, seq, options...)
}

func TestReadingResumesOnlyInTheSameStream(t *testing.T) {
	t.Parallel()
	js := testkit.NATS(t).JetStream(t)
	c := &Consumer{js: js, cfg: Config{Stream: "S"}}

	t.Run("after a failed comparison", func(t *testing.T) {
		stream, _ := storeRuns(t, js, false, messageRun{"own", 1, 0})
		stored, err := c.storedAt(t.Context(), stream, 1)
		succeed(t, err)
		for name, try := range map[string]struct {
			stored      int64
			fault, want error
		}{
			"no answer":                        {stored, io.EOF, io.EOF},
			"no free consumer":                 {stored, jetstream.ErrMaximumConsumersLimit, nil},
			"no free consumer after a restore": {stored - 1, jetstream.ErrMaximumConsumersLimit, errChanged},
		} {
			s := &session{Consumer: c, stream: &failingStream{stream, try.fault}}
			if _, err := s.resume(t.Context(), streamPlace{1, try.stored}, nil); !errors.Is(err, try.want) {
				t.Errorf("%s: got %v, want %v", name, err, try.want)
			}
		}
	})

	// A copy from a backup has the name and the creation time of the original.
	t.Run("and not in a copy", func(t *testing.T) {
		stream, _ := storeRuns(t, js, false, messageRun{"own", 1, 0})
		stored, err := c.storedAt(t.Context(), stream, 1)
		succeed(t, err)
		id := streamID(stream.CachedInfo())
		for at, isOwn := range map[streamPlace]bool{{1, stored}: true, {1, stored - 1}: false, {2, stored}: false} {
			c.streams = map[string]bool{}
			if _, err := c.compare(t.Context(), id, at); err != nil || c.streams[id] != isOwn {
				t.Errorf("the position %v belongs to this stream: %t, %v", at, c.streams[id], err)
			}
		}
	})

	// An error would stop reading, and the time of the next message would look like a restore.
	t.Run("after a deleted message", func(t *testing.T) {
		stream, _ := storeRuns(t, js, true, messageRun{"own", 2, 0})
		succeed(t, stream.DeleteMsg(t.Context(), 1))
		for name, timeOf := range map[string]func(context.Context, jetstream.Stream, uint64) (int64, error){"directly": c.storedAt, "by a consumer": c.consumedAt} {
			if at, err := timeOf(t.Context(), stream, 1); !errors.Is(err, jetstream.ErrMsgNotFound) {
				t.Errorf("%s: the deleted message has the time %d: %v", name, at, err)
			}
			if at, err := timeOf(t.Context(), stream, 2); at == 0 || err != nil {
				t.Errorf("%s: the next message has the time %d: %v", name, at, err)
			}
		}
	})
}

func TestWhenASweepBegins(t *testing.T) {
	type backlog struct {
		filters  []string
		subjects uint64
		reader   *reader
		pause    uint64
	}
	for name, c := range map[string]struct {
		change func(*backlog)
		want   bool
	}{
		"a dense backlog":       {func(*backlog) {}, true},
		"a sparse one":          {func(b *backlog) { b.reader.pending = 1999 }, false},
		"few subjects":          {func(b *backlog) { b.subjects-- }, false},
		"few literal filters":   {func(b *backlog) { b.filters = []string{"a", "b"} }, false},
		"many literal filters":  {func(b *backlog) { b.filters = slices.Repeat([]string{"a"}, sweepSubjects) }, true},
		"during a sweep":        {func(b *backlog) { b.reader.sweep = &sweep{} }, false},
		"after one that failed": {func(b *backlog) { b.pause = 1 }, false},
	} {
		b := backlog{filters: []string{"a.*", "b"}, subjects: sweepSubjects, reader: &reader{pending: 2000}}
		c.change(&b)
		s := sessionAt(jetstream.StreamState{LastSeq: 20_000, Msgs: 20_000, NumSubjects: b.subjects})
		s.cfg.Subjects, s.sweepPause.left = b.filters, b.pause
		if got := s.beginsDense(t.Context(), b.reader); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestWhenASweepEnds(t *testing.T) {
	if err := newSweep(5, 9).count(false, 0, 0); !errors.Is(err, errSwept) {
		t.Errorf("at the end of a stream that has dropped the wanted messages: %v", err)
	}
	if err := newSweep(5, 9).count(false, sweepSmall+sweepBytes, 8); !errors.Is(err, errBulky) {
		t.Errorf("after a large message of another subject: %v", err)
	}
	if lag := newSweep(5, 9).lag(9); lag != 5 {
		t.Errorf("5 of 9 messages are wanted, but the lag is %d", lag)
	}

	var pause sweepPause
	for _, step := range []struct{ selected, want uint64 }{{1, sweepBacklog}, {1, 2 * sweepBacklog}, {sweepBacklog, 0}} {
		pause.afterBulky(step.selected)
		if pause.left != step.want {
			t.Errorf("%+v: the pause lasts %d messages", step, pause.left)
		}
	}
}
