package inbox

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

const (
	// sweepBacklog is the smallest backlog that is worth another JetStream consumer.
	sweepBacklog = 1000
	// sweepSubjects is the number of subjects in a stream below which several filters are cheap.
	sweepSubjects = 100
	// sweepRatio is how many messages a sweep may read for each one that it selects.
	sweepRatio = 10
	// sweepSlack is how many messages it may read beyond that.
	sweepSlack = sweepRatio * pullMessages
	// sweepSmall is the size in bytes up to which a message of another subject is only counted.
	sweepSmall = 1 << 10
	// sweepAllowance is how many bytes beyond sweepSmall a sweep may read for each message that it selects.
	sweepAllowance = 2 << 10
	// sweepBytes is how many bytes it may read beyond that, and the most that it asks for at once.
	sweepBytes = 256 << 10
)

// These end a reader so that one of the other kind follows. They are no failures.
var (
	errDense  = errors.New("the backlog is cheaper to read without filters")
	errSparse = errors.New("too few messages have the consumer's subjects")
	errBulky  = errors.New("the messages are too large to read without filters")
	errSwept  = errors.New("the backlog is read")
)

// sweep reads a backlog without a filter, and selects the messages itself. With several filters, nats-server visits all matching
// subjects of a storage block for each message that it delivers.
//
// One covering filter would be as slow once a subject has more than four messages. It would also be part of the request's subject,
// which the user's permissions may forbid. The request for no filter has the same subject as that for several.
type sweep struct {
	// wanted counts the unread messages of the backlog that have the consumer's subjects.
	wanted atomic.Int64
	// others counts the rest of the unread backlog.
	others atomic.Int64
	// excess counts the messages that were read beyond sweepRatio.
	excess int
	// excessBytes counts the bytes that were read beyond sweepAllowance.
	excessBytes int
	// selected counts the messages that had the consumer's subjects.
	selected uint64
}

// sweepPause keeps a sweep from following one that has gone badly. It counts messages that are read with filters, and outlives a session.
type sweepPause struct {
	// left is how many are to be read before the next sweep.
	left uint64
	// length is that of the last pause for large messages.
	length uint64
}

// afterBulky begins a pause that is twice as long as the last, unless the sweep has selected enough messages to be worth its cost.
func (p *sweepPause) afterBulky(selected uint64) {
	if selected >= sweepBacklog {
		*p = sweepPause{}
		return
	}
	p.length = max(2*p.length, sweepBacklog)
	p.left = p.length
}

// afterFailure begins a pause for the rest of a backlog: a message of another subject may be unable to get here.
func (p *sweepPause) afterFailure(backlog uint64) { p.left = backlog }

// count records a message that was read with filters.
func (p *sweepPause) count() { p.left -= min(p.left, 1) }

// sweepPull returns how many bytes a sweep asks for at once. A leaf node closes its link for a message above its max_payload,
// and the last message may be read again with further headers.
func sweepPull(js jetstream.JetStream) int {
	return min(sweepBytes, cmp.Or(int(js.Conn().MaxPayload())/2, sweepBytes))
}

func newSweep(wanted, all uint64) *sweep {
	w := &sweep{}
	w.wanted.Store(int64(wanted))
	w.others.Store(int64(all) - int64(wanted))
	return w
}

// count records a message of size bytes, behind which the stream has pending more. It returns an error if the sweep is to end.
func (s *sweep) count(selected bool, size int, pending uint64) error {
	if selected {
		s.wanted.Add(-1)
		s.excess = max(0, s.excess-(sweepRatio-1))
		s.excessBytes = max(0, s.excessBytes-sweepAllowance)
		s.selected++
	} else {
		s.others.Add(-1)
		s.excess++
		s.excessBytes += max(0, size-sweepSmall)
	}
	switch {
	case s.wanted.Load() <= 0 || pending == 0:
		return errSwept
	case s.excessBytes >= sweepBytes:
		return errBulky
	case s.excess >= sweepSlack:
		return errSparse
	}
	return nil
}

// lag returns how many of a reader's unread messages are for the consumer. All that were stored during a sweep count.
func (s *sweep) lag(unread uint64) uint64 {
	if s == nil {
		return unread
	}
	// The stream may have dropped messages that either counter includes.
	lag := max(int64(unread)-s.others.Load(), s.wanted.Load(), 0)
	return min(uint64(lag), unread)
}

// beginsDense reports whether a sweep is to replace a new reader, judging by its whole backlog.
func (s *session) beginsDense(ctx context.Context, r *reader) bool {
	stream, slow := s.slowBacklog(ctx, r)
	return slow && isDense(r.pending, min(stream.LastSeq-r.last.seq, stream.Msgs))
}

// turnedDense reports whether a sweep is to replace a reader whose last pull has brought selected of span messages.
func (s *session) turnedDense(ctx context.Context, r *reader, selected, span uint64) bool {
	if !isDense(selected, span) {
		return false
	}
	_, slow := s.slowBacklog(ctx, r)
	return slow
}

func isDense(selected, span uint64) bool { return selected > 0 && selected*sweepRatio >= span }

// slowBacklog reports whether a reader is known to have a backlog and slow filters, and a sweep may begin. If so, it returns the stream's state.
func (s *session) slowBacklog(ctx context.Context, r *reader) (jetstream.StreamState, bool) {
	if r.sweep != nil || len(s.cfg.Subjects) < 2 || r.pending < sweepBacklog {
		return jetstream.StreamState{}, false
	}
	if s.sweepPause.left > 0 {
		return jetstream.StreamState{}, false
	}
	_, info, err := s.lookUp(ctx)
	if err != nil {
		return jetstream.StreamState{}, false
	}
	return info.State, slowFilters(s.cfg.Subjects, info.State)
}

// slowFilters reports whether nats-server may have to visit many subjects for each message.
func slowFilters(filters []string, stream jetstream.StreamState) bool {
	hasWildcard := func(filter string) bool { return strings.ContainsAny(filter, "*>") }
	matchMany := len(filters) >= sweepSubjects || slices.ContainsFunc(filters, hasWildcard)
	return matchMany && stream.NumSubjects >= sweepSubjects
}

// selects reports whether one of the filters matches a subject.
func selects(filters []string, subject string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return wildcard.Matches(filter, subject) })
}
