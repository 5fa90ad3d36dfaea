package inbox

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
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
)

// These end a reader so that one of the other kind follows. They are no failures.
var (
	errDense  = errors.New("the backlog is cheaper to read without filters")
	errSparse = errors.New("too few messages have the consumer's subjects")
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
}

func newSweep(wanted, all uint64) *sweep {
	w := &sweep{}
	w.wanted.Store(int64(wanted))
	w.others.Store(int64(all) - int64(wanted))
	return w
}

// count records a message, behind which the stream has pending more. It returns an error if the sweep is to end.
func (w *sweep) count(selected bool, pending uint64) error {
	if selected {
		w.wanted.Add(-1)
		w.excess = max(0, w.excess-(sweepRatio-1))
	} else {
		w.others.Add(-1)
		w.excess++
	}
	switch {
	case w.wanted.Load() <= 0 || pending == 0:
		return errSwept
	case w.excess >= sweepSlack:
		return errSparse
	}
	return nil
}

// lag returns how many of a reader's unread messages are for the consumer. All that were stored during a sweep count.
func (w *sweep) lag(unread uint64) uint64 {
	if w == nil {
		return unread
	}
	// The stream may have dropped messages that either counter includes.
	lag := max(int64(unread)-w.others.Load(), w.wanted.Load(), 0)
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

// slowBacklog reports whether a reader is known to have a backlog and slow filters. If so, it returns the stream's state.
func (s *session) slowBacklog(ctx context.Context, r *reader) (jetstream.StreamState, bool) {
	if r.sweep != nil || len(s.cfg.Subjects) < 2 || r.pending < sweepBacklog {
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
	return slices.ContainsFunc(filters, func(filter string) bool { return matches(filter, subject) })
}

func matches(filter, subject string) bool {
	for filter != ">" {
		want, filterRest, filterContinues := strings.Cut(filter, ".")
		token, subjectRest, subjectContinues := strings.Cut(subject, ".")
		if want != "*" && want != token {
			return false
		}
		if !filterContinues || !subjectContinues {
			return filterContinues == subjectContinues
		}
		filter, subject = filterRest, subjectRest
	}
	return true
}
