package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// interest is what is known about the consumers of a stream with retention interest. Such a stream acknowledges a message that no
// consumer's filter matches, and drops it.
type interest struct {
	// reading is held during ReadInterest, so that an older answer never replaces a newer one.
	reading sync.Mutex
	filters atomic.Pointer[[]string]
	missed  atomic.Pointer[missedSubject]
}

type missedSubject struct {
	subject string
	at      time.Time
}

// Interest describes what a stream keeps for its consumers.
type Interest struct {
	// Filters holds the subjects that consumers want. Messages at other subjects are dropped.
	Filters []string
	// Unknown says why the filters could not be compared. Any consumer then counts for all subjects.
	Unknown string
	// Missed is a subject for which Keeps returned false in the last minute, and still does.
	Missed string
}

// Keeps reports whether the stream would keep a message at subject, according to the last call of ReadInterest. It returns true
// before the first call, and false after a failed one. Only a stream with retention interest drops messages. Keeps sends no request, and
// remembers a dropped subject for Interest.Missed. It is safe for concurrent use.
func (s *Stream) Keeps(subject string) bool {
	if s.interest == nil {
		return true
	}
	if filters := s.interest.filters.Load(); filters == nil || wildcard.AnyCovers(*filters, subject) {
		return true
	}
	s.interest.missed.Store(&missedSubject{strings.Clone(subject), time.Now()})
	return false
}

// ReadInterest reads the consumers of a stream with retention interest. Other streams keep every subject, and need no request. Keeps uses
// the result from then on. An error clears the filters, so that rows wait until a call succeeds.
func (s *Stream) ReadInterest(ctx context.Context) (Interest, error) {
	if s.interest == nil {
		return Interest{Filters: []string{">"}}, nil
	}
	s.interest.reading.Lock()
	defer s.interest.reading.Unlock()
	filters, unknown, err := s.readFilters(ctx)
	first := s.interest.filters.Swap(&filters) == nil
	if err != nil {
		return Interest{}, fmt.Errorf("read consumers of stream %s: %w", s.Name, err)
	}
	if first && unknown != "" {
		s.conn.log.Warn("consumer filters not checked: the stream drops events that match none", "stream", s.Name, "reason", unknown)
	}
	in := Interest{Filters: filters, Unknown: unknown}
	if m := s.interest.missed.Load(); m != nil && time.Since(m.at) < time.Minute && !wildcard.AnyCovers(filters, m.subject) {
		in.Missed = m.subject
	}
	return in, nil
}

// readFilters returns the subjects that consumers want, nil if there are no consumers or after an error. If the filters cannot be listed or
// compared, unknown says why, and any consumer counts for all subjects. A denied listing is avoided for a while. The caller
// holds interest.reading.
func (s *Stream) readFilters(ctx context.Context) (filters []string, unknown string, err error) {
	if request := listConsumers + s.Name; !s.transformed && !s.conn.avoids(request) {
		filters, err = s.conn.listFilters(ctx, s.Name)
		notImported := errors.Is(err, nats.ErrNoResponders) && !strings.HasPrefix(s.conn.prefix, "$JS.")
		if !notImported && !errors.Is(err, nats.ErrPermissionViolation) {
			return filters, "", err
		}
		s.conn.noteDenied(request)
	}
	unknown = "the NATS user may not publish to " + s.conn.prefix + listConsumers + s.Name
	if s.transformed {
		unknown = "the stream transforms subjects"
	}
	info, err := s.conn.streamInfo(ctx, s.Name)
	if err != nil || info.consumers == 0 {
		return nil, unknown, err
	}
	return []string{">"}, unknown, nil
}

// listFilters returns the filters of all consumers of a stream.
func (c *Conn) listFilters(ctx context.Context, stream string) (filters []string, err error) {
	ctx, done := c.optional(ctx, c.prefix+listConsumers+stream)
	defer done()
	for offset := 0; ; {
		var page struct {
			Total     int `json:"total"`
			Consumers []struct {
				Config struct {
					One  string   `json:"filter_subject"`
					Many []string `json:"filter_subjects"`
				} `json:"config"`
			} `json:"consumers"`
		}
		if err := c.call(ctx, listConsumers+stream, map[string]int{"offset": offset}, &page); err != nil {
			return nil, err
		}
		for _, consumer := range page.Consumers {
			filters = append(filters, consumer.Config.Many...)
			if len(consumer.Config.Many) == 0 {
				filters = append(filters, cmp.Or(consumer.Config.One, ">"))
			}
		}
		offset += len(page.Consumers)
		if offset >= page.Total || len(page.Consumers) == 0 {
			return filters, nil
		}
	}
}

func interestOf(c *jetstream.StreamConfig) *interest {
	if c.Retention != jetstream.InterestPolicy {
		return nil
	}
	return &interest{}
}
