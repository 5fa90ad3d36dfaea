package consumers

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// mostLookups bounds the messages that one round in the background asks for. It may be exceeded by the filters of one consumer.
	mostLookups   = 200
	lookupsAtOnce = 8
)

// unread describes the messages that a consumer has before it. Consumers that are equally far share the lookup, and that of a consumer
// that does not move is remembered.
type unread struct {
	stream, subjects string
	created          int64
	after            uint64
}

// position is a message in its stream. It is zero if there is none.
type position struct {
	seq uint64
	at  time.Time
}

// findOldest sets Oldest and OldestSequence of each consumer that is behind. If the lookup fails, or is left for a later round, the consumer
// becomes unknown. The results replace Reader.oldest, from which the next Read takes them.
func (s *survey) findOldest(ctx context.Context) {
	groups := map[unread][]*Consumer{}
	for _, c := range s.Consumers {
		if c.Behind != nil && *c.Behind > 0 {
			key := unread{c.Stream, strings.Join(c.Subjects, " "), s.streams[c.Stream].Created.UnixNano(), c.after}
			groups[key] = append(groups[key], c)
		}
	}

	// Those that are furthest back come first.
	keys := slices.SortedFunc(maps.Keys(groups), func(a, b unread) int { return cmp.Compare(s.progress(a), s.progress(b)) })
	found, failed, lookups := make([]position, len(keys)), make([]error, len(keys)), 0
	var all errgroup.Group
	all.SetLimit(lookupsAtOnce)
	for i, key := range keys {
		switch known := s.reader.oldest[key]; {
		case known.seq >= max(s.streams[key.stream].State.FirstSeq, 1): // the last round has found it, and it has not expired
			found[i] = known
		case s.reader.Background && lookups >= mostLookups:
			failed[i] = errors.New("too many consumers are behind")
		default:
			lookups += 1 + strings.Count(key.subjects, " ")
			all.Go(func() error {
				found[i], failed[i] = s.first(ctx, key)
				return nil
			})
		}
	}
	_ = all.Wait() // the errors are in failed

	s.reader.oldest = map[unread]position{}
	for i, key := range keys {
		s.reader.oldest[key] = found[i]
		for _, c := range groups[key] {
			c.OldestSequence = found[i].seq
			c.setOldest(found[i].at, failed[i])
		}
	}
}

// progress returns which part of its stream lies before the unread messages.
func (s *survey) progress(u unread) float64 {
	state := s.streams[u.stream].State
	return (float64(u.after) - float64(state.FirstSeq)) / float64(state.Msgs+1)
}

// setOldest takes the result of a lookup: when the first unread message was stored, or zero if there is none.
func (c *Consumer) setOldest(at time.Time, err error) {
	switch {
	case err != nil:
		c.unknown = "the age of its unread events is not known: " + err.Error()
	case at.IsZero() && c.BehindAtMost: // all later messages have other subjects
		c.Behind, c.BehindAtMost = new(uint64), false
	case !at.IsZero() && at.Before(c.begins()):
		c.Oldest, c.OldestAtMost = c.begins().UTC(), true
	default:
		c.Oldest = at.UTC()
	}
}

// first returns the earliest of the unread messages. It makes one request for each filter.
func (s *survey) first(ctx context.Context, u unread) (first position, err error) {
	for subject := range strings.SplitSeq(cmp.Or(u.subjects, ">"), " ") {
		m, err := s.conn.NextMessage(ctx, u.stream, subject, u.after)
		if err != nil {
			return position{}, err
		}
		if m != nil && (first.seq == 0 || m.Seq < first.seq) {
			first = position{m.Seq, m.At}
		}
	}
	return first, nil
}
