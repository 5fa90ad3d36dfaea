package consumers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// A consumer without a durable name is temporary if NATS removes it sooner than this.
	lastingFrom = time.Hour
	// activeWithin is how long after a delivery a client counts as running.
	activeWithin = 30 * time.Second
	// retryDenied is the pause before a denied list is asked for again in the background. Each refusal is an error in the server's log.
	retryDenied = 10 * time.Minute
	// A page of the list has up to pageSize consumers, of roughly entrySize bytes.
	pageSize  = 256
	entrySize = 2 << 10
)

// page is an answer of CONSUMER.LIST. The client of nats.go leaves out Missing.
type page struct {
	Error        *jetstream.APIError
	Total, Limit int
	Consumers    []*jetstream.ConsumerInfo
	Missing      []string
	Offline      map[string]string
}

// listDurables adds the stream with this name, and its consumers, to the survey.
// After an error, what was added so far stays. So inboxes can be judged although the list of consumers is denied.
func (s *survey) listDurables(ctx context.Context, name string) error {
	bounded, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := s.conn.JetStream().Stream(bounded, name)
	if errors.Is(err, nats.ErrNoResponders) {
		return &exitcode.Error{Err: errors.New("JetStream does not answer"), Hint: "tidegate doctor says why"}
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return &exitcode.Error{Err: errors.New("the stream does not exist"), Hint: "tidegate status shows whether the bridge has started"}
	}
	if err != nil {
		return err
	}

	info := stream.CachedInfo()
	s.streams[name] = info
	if age := info.Config.MaxAge; age > 0 {
		s.MaxAge = min(age, cmp.Or(s.MaxAge, age))
	}
	if info.State.Consumers == 0 && info.Config.Replicas <= 1 { // with replicas, the number may leave out those of other servers
		return nil
	}
	if s.conn.BehindLeaf() && min(info.State.Consumers, pageSize)*entrySize > s.conn.MaxPayload() {
		return &exitcode.Error{Err: errors.New("the list may exceed max_payload, which would close the leaf node's connection"), Hint: "connect to a server that has the stream"}
	}

	seen := map[string]bool{}
	for offset := 0; ; {
		p, err := s.readPage(ctx, name, offset)
		if err != nil {
			return err
		}
		s.addReaders(p.Consumers)
		for _, c := range p.consumers(info) {
			if !seen[c.Name] {
				seen[c.Name] = true
				s.Consumers = append(s.Consumers, c)
			}
		}
		if p.Limit == 0 || offset+p.Limit >= p.Total {
			return nil
		}
		offset += p.Limit - p.Limit/8 // the pages overlap, because each temporary consumer that ends moves the later ones up
	}
}

// consumers returns the consumers of the page without the temporary ones. Those that NATS lists as missing or offline are marked as unknown, and
// their field durable is nil.
func (p *page) consumers(stream *jetstream.StreamInfo) (all []*Consumer) {
	named := func(name string) *Consumer {
		c := &Consumer{Identity: Identity{Name: name, Kind: Durable, Stream: stream.Config.Name}, State: string(Unknown), MaxAge: stream.Config.MaxAge}
		all = append(all, c)
		return c
	}
	for _, info := range p.Consumers {
		threshold := info.Config.InactiveThreshold
		lasting := info.Config.Durable != "" || threshold == 0 || threshold >= lastingFrom
		if lasting && info.Name != "" { // an entry without a name stands in for one of Missing
			named(info.Name).setDurable(info, stream)
		}
	}
	for _, name := range slices.Concat(p.Missing, slices.Sorted(maps.Keys(p.Offline))) {
		named(name).unknown = cmp.Or(p.Offline[name], "the NATS server that has it does not answer")
	}
	return all
}

func filtersOf(info *jetstream.ConsumerInfo) []string {
	if info.Config.FilterSubject != "" {
		return []string{info.Config.FilterSubject}
	}
	return info.Config.FilterSubjects
}

// setDurable sets the backlog, position, loss and state of a durable consumer from what NATS reports now.
func (c *Consumer) setDurable(info *jetstream.ConsumerInfo, stream *jetstream.StreamInfo) {
	c.durable, c.Subjects = info, filtersOf(info)
	c.Behind = new(info.NumPending + uint64(info.NumAckPending))
	c.Failing = int64(min(info.NumRedelivered, info.NumAckPending)) // NATS goes on counting those that it no longer redelivers
	if info.Config.MaxDeliver > 0 {
		c.GivenUp = int64(info.NumRedelivered) - c.Failing
	}

	c.after = info.Delivered.Stream
	if info.NumAckPending > 0 {
		c.after = max(info.AckFloor.Stream, max(info.Config.OptStartSeq, 1)-1)
		// Until its first acknowledgement, NATS does not show where such a consumer has begun.
		c.OldestAtMost = c.after == 0 && info.Config.DeliverPolicy != jetstream.DeliverAllPolicy
	}
	c.OldestAtMost = c.OldestAtMost || info.Config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy

	// A consumer with a filter stays at its last message while others expire, so only the position of one without shows a loss.
	if c.takesAll(stream) && stream.Config.Retention == jetstream.LimitsPolicy {
		c.Dropped = max(stream.State.FirstSeq, info.Delivered.Stream+1) - info.Delivered.Stream - 1
		c.Lost = c.Dropped > 0
	}

	delivering := info.Delivered.Last != nil && time.Since(*info.Delivered.Last) < activeWithin
	switch {
	case info.Paused:
		c.State = Paused
		if info.Config.PauseUntil != nil {
			c.PausedUntil = info.Config.PauseUntil.UTC()
		}
	case info.PushBound || info.NumWaiting > 0 || delivering:
		c.State = Running
	default:
		c.State = Silent
	}
}

// deliversOnce reports whether NATS gives up an event at its first failure. It does not count such events.
func (c *Consumer) deliversOnce() bool {
	return c.durable != nil && c.durable.Config.MaxDeliver == 1 && c.durable.Config.AckPolicy != jetstream.AckNonePolicy
}

// takes reports whether the consumer's filters cover a subject, which may have wildcards.
func (c *Consumer) takes(subject string) bool {
	return publish.Grant{Everything: len(c.Subjects) == 0, Allow: c.Subjects}.Allows(subject)
}

func (c *Consumer) takesAll(stream *jetstream.StreamInfo) bool {
	subjects := stream.Config.Subjects
	if stream.Config.SubjectTransform != nil || len(stream.Config.Sources) > 0 {
		subjects = []string{">"}
	}
	return !slices.ContainsFunc(subjects, func(subject string) bool { return !c.takes(subject) })
}

// begins returns the time before which a durable consumer gets no message, or zero.
func (c *Consumer) begins() time.Time {
	switch {
	case c.durable == nil:
	case c.durable.Config.DeliverPolicy == jetstream.DeliverNewPolicy:
		return c.durable.Created
	case c.durable.Config.OptStartTime != nil:
		return *c.durable.Config.OptStartTime
	}
	return time.Time{}
}

// readPage reads one page of a stream's consumers. It records a denial in the Reader. In the background, it then returns the same error for
// retryDenied without asking, or until the next login.
func (s *survey) readPage(ctx context.Context, stream string, offset int) (p page, err error) {
	subject := source.API(s.conn) + "CONSUMER.LIST." + stream
	denied := &exitcode.Error{Err: errors.New("the NATS user may not list them"), Hint: natsuser.NeedsOperator + ". Either may publish to " + subject}
	if present := (login{s.conn, s.conn.NATS().Stats().Reconnects}); present != s.reader.deniedLogin {
		s.reader.deniedLogin, s.reader.deniedAt = present, map[string]time.Time{}
	}
	if s.reader.Background && time.Since(s.reader.deniedAt[stream]) < retryDenied {
		return p, denied
	}
	m, err := request(ctx, s.conn.NATS(), subject, fmt.Appendf(nil, `{"offset":%d}`, offset))
	if errors.Is(err, nats.ErrPermissionViolation) {
		s.reader.deniedAt[stream] = time.Now()
		return p, denied
	}
	if err == nil {
		err = json.Unmarshal(m.Data, &p)
	}
	if p.Error != nil {
		return p, p.Error
	}
	return p, err
}

// request returns early if the server denies the subject, which it reports to the connection and not to the request.
func request(ctx context.Context, nc *nats.Conn, subject string, body []byte) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	before, reply := nc.LastError(), nc.NewInbox()
	answers, err := nc.SubscribeSync(reply)
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }()
	if err := cmp.Or(nc.PublishRequest(subject, reply, body), nc.FlushWithContext(ctx)); err != nil {
		return nil, err
	}
	last := nc.LastError()
	denied := errors.Is(last, nats.ErrPermissionViolation) && !errors.Is(last, before)
	if denied && strings.Contains(last.Error(), "CONSUMER.LIST.") {
		return nil, last
	}
	return answers.NextMsgWithContext(ctx)
}
