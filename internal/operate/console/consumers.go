package console

import (
	"net/http"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
)

// consumerReport is the last report on the consumers, which all pages share.
type consumerReport struct {
	mu     sync.Mutex
	reader consumers.Reader
	last   *reportJSON
	until  time.Time // when it is read again
}

// reportJSON is a report whose consumers have what the page would otherwise have to derive.
type reportJSON struct {
	*consumers.Report
	Consumers []consumerJSON `json:"consumers"`
}

type consumerJSON struct {
	*consumers.Consumer
	Program          string    `json:"program"`
	OldestUnfinished time.Time `json:"oldest_unfinished_at,omitzero"`
}

// consumers returns how far the consumers are. Reading takes at most a tenth of the time, however many pages ask.
// Without NATS it answers with a report of level unknown, which is not cached. All requests share the cached report, so it must not be changed.
func (s *Server) consumers(r *http.Request) (any, error) {
	conn, err := s.nats.answering(r.Context())
	if err != nil {
		return consumers.Report{
			Level: consumers.Unknown, Summary: "not known without NATS", At: time.Now(), Consumers: []*consumers.Consumer{},
			Unseen: []consumers.Unseen{{Kind: consumers.Durable, What: err.Error()}},
		}, nil
	}
	c := &s.readers
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if began.Before(c.until) {
		return c.last, nil
	}
	report := c.reader.Read(r.Context(), conn)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	shown := &reportJSON{report, []consumerJSON{}}
	for _, one := range report.Consumers {
		s.hideErrors(&one.Error, one.Wait)
		shown.Consumers = append(shown.Consumers, consumerJSON{one, one.Program(), one.OldestUnfinished()})
	}
	c.last, c.until = shown, began.Add(max(2*time.Second, 10*time.Since(began)))
	return shown, nil
}

// hideErrors removes the error of a consumer's handler and the answer of its application if payloads are not to be shown, because they
// may quote one. wait may be nil.
func (s *Server) hideErrors(failure *string, wait *consumers.Wait) {
	if !s.NoPayloads {
		return
	}
	*failure = ""
	if wait != nil {
		wait.Reason = ""
	}
}
