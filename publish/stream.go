package publish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// Stream is a JetStream stream, with the configuration that it had when EnsureStream or OpenStream read it. Any number of
// goroutines may use it after ReadOnly, SetWritten, IgnoreOrderUpTo and SetLostUpTo were called, if they are needed.
type Stream struct {
	Name     string
	Subjects []string
	// MaxMsgSize limits headers and body together, in bytes. -1 means no limit.
	MaxMsgSize        int
	DuplicateWindow   time.Duration
	Retention         jetstream.RetentionPolicy
	Replicas          int
	MaxMsgsPerSubject int64
	// MaxAge is the one that the stream had when it was opened. 0 means no limit.
	MaxAge time.Duration
	// AtomicBatches is set if the stream accepts batches, and keeps all of their messages.
	AtomicBatches bool
	// InMemory is set if the stream does not store its messages in files.
	InMemory bool

	conn *Conn
	// own holds the subjects to which the bridge publishes.
	own []string
	// bounds holds the subjects that rows may choose: see Config.Bounds.
	bounds []string
	// filter holds the subjects from which a tail is read. nil means all.
	filter []string
	// foreign is the sequence up to which messages may belong to another history: see IgnoreOrderUpTo.
	foreign uint64
	// unordered is the higher of foreign and lost. Up to it, a message does not prove that earlier rows were stored.
	unordered uint64
	// lost is the sequence up to which an operator has accepted a loss: see SetLostUpTo.
	lost uint64
	// replyLen is the length of the longest reply subject.
	replyLen int
	settings settings
	// recent is set by Acknowledged, and cleared by ForgetAcknowledged. Copies of the Stream share it.
	recent *atomic.Pointer[recentMessage]
	// interest is nil unless the retention is interest.
	interest *interest
	// transformed is set if the stream stores messages under other subjects than those to which they are published.
	transformed bool
	behindLeaf  bool
	// bucket is set for the bucket of parked rows. There each message id is used once, and identifies its message alone.
	bucket bool

	// written and acknowledged are what SetWritten has declared.
	written      []string
	acknowledged uint64
}

// State describes what a stream holds. First and Last are stream sequences. Removing messages never lowers Last.
type State struct {
	First, Last, Messages uint64
	// Deleted counts the messages that were removed between First and Last.
	Deleted uint64
	// FirstAt and LastAt are when the messages at First and Last were stored, by the server's clock.
	FirstAt, LastAt time.Time
}

// Covers reports whether the stream accepts messages at subject.
func (s *Stream) Covers(subject string) bool { return wildcard.AnyCovers(s.Subjects, subject) }

// StoredUnder returns the subjects under which the stream stores what the bridge publishes.
func (s *Stream) StoredUnder() []string {
	if s.transformed {
		return []string{">"}
	}
	return s.own
}

// removes reports whether the stream itself removes single messages: when a newer one of the subject arrives, or after delivery.
func (s *Stream) removes() bool {
	return s.MaxMsgsPerSubject > 0 || s.Retention != jetstream.LimitsPolicy
}

// ReadOnly restricts reading to the bridge's own subjects and to written, the subjects that the checkpoint names. If written is
// empty, all subjects are read, which is the default. All are also read while the stream transforms subjects. Messages that a
// subject mapping of the server has stored under other subjects are missed.
func (s *Stream) ReadOnly(written []string) {
	s.filter = nil
	if len(written) > 0 {
		s.filter = widen(widen(nil, s.own...), written...)
	}
}

// IgnoreOrderUpTo declares that messages up to a stream sequence may belong to a history that the database no longer has, for
// example after a restore. Their positions then prove nothing about other rows of their aggregates.
func (s *Stream) IgnoreOrderUpTo(seq uint64) { s.foreign, s.unordered = seq, seq }

// SetLostUpTo declares that the stream has lost messages up to a stream sequence, and that an operator has accepted the loss. A
// row that the stream reports as a duplicate of a lost message is not stored: the stream remembers the id until its duplicate
// window has passed. SetLostUpTo must be called after IgnoreOrderUpTo.
func (s *Stream) SetLostUpTo(seq uint64) { s.unordered, s.lost = max(s.unordered, seq), seq }

// OpenStream returns a stream without creating or changing it. own holds the subjects that are published to it. If the stream
// does not exist, the error is a *LostError.
func (c *Conn) OpenStream(ctx context.Context, name string, own []string) (*Stream, error) {
	info, err := c.streamInfoTwice(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, &LostError{Stream: name, Reason: "the stream does not exist any more"}
	}
	if err != nil {
		return nil, fmt.Errorf("read configuration of stream %s: %w", name, err)
	}
	s := &Stream{Name: name, conn: c, own: own, replyLen: len(c.nc.NewInbox()) + replyRest}
	s.recent = new(atomic.Pointer[recentMessage])
	s.take(&info.config)
	return s, nil
}

// Reopen returns the stream with its current configuration. It does not change s, because other goroutines use it. The result lacks what
// ReadOnly, SetWritten, IgnoreOrderUpTo, SetLostUpTo, Acknowledged and ReadInterest have recorded in s.
func (s *Stream) Reopen(ctx context.Context) (*Stream, error) {
	return s.conn.OpenStream(ctx, s.Name, s.own)
}

// Info returns what the stream holds, as its leader reports it. If the stream is gone, the error is a *LostError.
func (s *Stream) Info(ctx context.Context) (State, error) {
	info, err := s.conn.streamInfo(ctx, s.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return State{}, &LostError{Stream: s.Name, Reason: "the stream does not exist any more"}
	}
	if err != nil {
		return State{}, fmt.Errorf("read state of stream %s: %w", s.Name, err)
	}
	return info.state, nil
}

// checkOwn returns a *NotCoveredError if the stream does not accept one of the subjects to which the bridge publishes.
func (s *Stream) checkOwn(info *streamInfo) error {
	for _, subject := range s.relied() {
		if !wildcard.AnyCovers(info.config.Subjects, subject) {
			return &NotCoveredError{Stream: s.Name, Subject: subject}
		}
	}
	return nil
}

// take fills a new Stream from its configuration and from the present connection. It must run before other goroutines get s.
func (s *Stream) take(c *jetstream.StreamConfig) {
	s.Subjects = c.Subjects
	s.bounds = s.conn.bounds[s.Name]
	s.MaxMsgSize = int(c.MaxMsgSize)
	s.DuplicateWindow = c.Duplicates
	s.Retention = c.Retention
	s.MaxAge = c.MaxAge
	s.Replicas = c.Replicas
	s.MaxMsgsPerSubject = c.MaxMsgsPerSubject
	// If a stream removes messages by itself, a partly stored batch cannot be recognized after a crash. If it republishes, another stream
	// that captures the copies takes them for parts of a batch.
	suitsBatches := c.AllowAtomicPublish && !s.removes() && c.RePublish == nil
	s.AtomicBatches = suitsBatches && !s.conn.OlderThan(BatchesSince())
	s.behindLeaf = s.conn.BehindLeaf()
	s.InMemory = c.Storage == jetstream.MemoryStorage
	if s.InMemory {
		s.conn.hasMemoryStream.Store(true)
	}
	s.transformed = c.SubjectTransform != nil
	s.settings = settingsOf(c)
	s.interest = interestOf(c)
}

// settings holds what the bridge relies on in a stream's configuration, apart from subjects and max_msg_size.
type settings struct {
	duplicates                           time.Duration
	retention                            jetstream.RetentionPolicy
	usable, removes, batches, transforms bool
}

func settingsOf(c *jetstream.StreamConfig) settings {
	return settings{
		duplicates: c.Duplicates, retention: c.Retention, usable: usable(c) == nil,
		removes: c.MaxMsgsPerSubject > 0, batches: c.AllowAtomicPublish && c.RePublish == nil, transforms: c.SubjectTransform != nil,
	}
}

// Outdated reports whether a setting that affects publishing has changed since s was opened. Removed subjects and max_msg_size do not
// count: Verifier.Check and Reopen read those.
func (s *Stream) Outdated(ctx context.Context) (bool, error) {
	info, err := s.conn.streamInfo(ctx, s.Name)
	if err != nil {
		return false, fmt.Errorf("read configuration of stream %s: %w", s.Name, err)
	}
	return s.differsFrom(info), nil
}

func (s *Stream) differsFrom(info *streamInfo) bool {
	return settingsOf(&info.config) != s.settings || s.extended(info.config.Subjects)
}

// Domain returns the stream's JetStream domain, "" if it is in none.
func (s *Stream) Domain() string {
	if s.conn == nil || s.conn.domain.Load() == nil {
		return ""
	}
	return *s.conn.domain.Load()
}

// streamInfo is the answer to STREAM.INFO. raw is the configuration as the server sent it: a newer server may have settings that
// this client does not know, and that an update must not drop.
type streamInfo struct {
	config    jetstream.StreamConfig
	raw       map[string]json.RawMessage
	state     State
	consumers int
	bytes     int
	// created is when the stream was created, and now is the server's time when it answered: zero before nats-server 2.10.
	created, now time.Time
}

// streamInfo asks once for a stream's configuration and state. A missing stream is jetstream.ErrStreamNotFound. It also records the domain
// that has answered, for Stream.Domain and BehindLeaf.
func (c *Conn) streamInfo(ctx context.Context, name string) (*streamInfo, error) {
	var answer struct {
		Config json.RawMessage `json:"config"`
		State  struct {
			First     uint64    `json:"first_seq"`
			Last      uint64    `json:"last_seq"`
			Messages  uint64    `json:"messages"`
			Bytes     int       `json:"bytes"`
			Deleted   uint64    `json:"num_deleted"`
			FirstAt   time.Time `json:"first_ts"`
			LastAt    time.Time `json:"last_ts"`
			Consumers int       `json:"consumer_count"`
		} `json:"state"`
		Created time.Time `json:"created"`
		Now     time.Time `json:"ts"`
		Domain  string    `json:"domain"`
	}
	if err := c.call(ctx, "STREAM.INFO."+name, nil, &answer); err != nil {
		return nil, err
	}
	c.domain.Store(&answer.Domain)

	st := answer.State
	info := &streamInfo{
		state:     State{First: st.First, Last: st.Last, Messages: st.Messages, Deleted: st.Deleted, FirstAt: st.FirstAt, LastAt: st.LastAt},
		consumers: st.Consumers, bytes: st.Bytes, created: answer.Created, now: answer.Now,
	}
	if err := json.Unmarshal(answer.Config, &info.config); err != nil {
		return nil, fmt.Errorf("read configuration of stream %s: %w", name, err)
	}
	if err := json.Unmarshal(answer.Config, &info.raw); err != nil {
		return nil, fmt.Errorf("read configuration of stream %s: %w", name, err)
	}
	return info, nil
}

// transforms reports whether the stream has a subject transform now.
func (s *Stream) transforms(ctx context.Context) (bool, error) {
	info, err := s.conn.streamInfo(ctx, s.Name)
	if err != nil {
		return false, fmt.Errorf("read configuration of stream %s: %w", s.Name, err)
	}
	return info.config.SubjectTransform != nil, nil
}

// streamInfoTwice is streamInfo, but asks again before it reports that the stream does not exist: see ConfirmLoss.
func (c *Conn) streamInfoTwice(ctx context.Context, name string) (info *streamInfo, err error) {
	err = ConfirmLoss(ctx, nil, func() error {
		info, err = c.streamInfo(ctx, name)
		return err
	})
	return info, err
}

// call sends one request to the JetStream API. If the server refuses it, the error is a *jetstream.APIError.
func (c *Conn) call(ctx context.Context, subject string, request, answer any) error {
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return fmt.Errorf("encode request to %s: %w", subject, err)
		}
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	m, err := c.nc.RequestMsgWithContext(ctx, &nats.Msg{Subject: c.prefix + subject, Data: body})
	if err != nil {
		return fmt.Errorf("call %s: %w", subject, c.explainSilence(causeOf(ctx, err)))
	}
	c.answered.Store(true)
	var refusal struct {
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(m.Data, &refusal); err != nil {
		return fmt.Errorf("read answer of %s: %w", subject, err)
	}
	if refusal.Error != nil {
		return refusal.Error
	}
	if err := json.Unmarshal(m.Data, answer); err != nil {
		return fmt.Errorf("read answer of %s: %w", subject, err)
	}
	return nil
}

// callTimeout limits one request, because a server without a leader does not answer.
const callTimeout = 5 * time.Second
