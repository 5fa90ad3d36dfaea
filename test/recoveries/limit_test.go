package recoveries_test

import (
	"errors"
	"regexp"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	// readBatch is the most messages that the server delivers for one request, so that a short stream takes several.
	readBatch = 8
	// overtakenUpTo is the last stream sequence that the limit removes. It is that of an old row.
	overtakenUpTo = 3 * readBatch
)

// limit is a limit of the stream that overtakes one reader.
type limit struct {
	armed atomic.Bool

	mu     sync.Mutex
	struck bool
	err    error
}

// nextBatch matches a request for messages, and captures the consumer.
var nextBatch = regexp.MustCompile(`CONSUMER\.MSG\.NEXT\.` + env.Stream + `\.(\S+) `)

// throughLimit puts a proxy before NATS, in which a reader's request waits while the limit overtakes it.
func (s *system) throughLimit(pg, nats string) (viaPG, viaNATS string) {
	proxy, viaNATS := testkit.ProxyURL(s, nats)
	proxy.BeforeSending(func(data []byte) {
		request := nextBatch.FindSubmatch(data)
		if request == nil || !s.limit.armed.Load() {
			return
		}
		s.limit.mu.Lock()
		defer s.limit.mu.Unlock()
		if !s.limit.struck && s.limit.err == nil {
			s.limit.struck, s.limit.err = s.overtake(string(request[1]))
		}
	})
	return pg, viaNATS
}

// overtake lowers the stream's limit for a moment, if a consumer has read some of the messages that this removes, but not all.
func (s *system) overtake(reader string) (struck bool, err error) {
	c, err := s.JS.Consumer(s.Context(), env.Stream, reader)
	if err != nil {
		return false, err
	}
	read := c.CachedInfo().Delivered
	if read.Consumer == 0 || read.Stream >= overtakenUpTo {
		return false, nil
	}

	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if err != nil {
		return false, err
	}
	usual := stream.CachedInfo().Config
	lowered := usual
	lowered.MaxMsgs = int64(stream.CachedInfo().State.LastSeq - overtakenUpTo)
	s.tell("the limit removes the messages up to %d, and the reader is at %d", overtakenUpTo, read.Stream)
	update := func(config jetstream.StreamConfig) error {
		_, err := s.JS.UpdateStream(s.Context(), config)
		return err
	}
	return true, errors.Join(update(lowered), update(usual))
}

// wantOvertaken checks that the limit has struck, if the history has one.
func (s *system) wantOvertaken() {
	s.limit.mu.Lock()
	defer s.limit.mu.Unlock()
	s.must(s.limit.err)
	if s.overtaken && !s.limit.struck {
		s.Error("the limit has overtaken no comparison")
	}
}
