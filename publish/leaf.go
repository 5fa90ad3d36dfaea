package publish

// STREAM.MSG.GET answers in base64, so its answer can exceed max_payload. A client accepts that. A leaf node closes the link to its
// hub, for all of its clients. So behind one, messages that may be large are read as they are: by a direct get, or through a
// consumer. A replica may answer both, so that only the leader can say that a message does not exist.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// directHeaders is more than a direct get adds to a message, besides its subject and the name of its stream.
	directHeaders = 160
	// lagTries is how often replicas are asked for a message that the leader has.
	lagTries = 12
	// consumerWait is how long a read waits at max_consumers: longer than a closed reader stays.
	consumerWait = 2 * time.Second
)

var errNoRawRead = errors.New("the stream allows neither a direct get nor another consumer, so a large message cannot be read behind a leaf node: see tidegate doctor")

// BehindLeaf reports whether JetStream is reached through a leaf node: the connected server runs none, or one of another domain.
func (c *Conn) BehindLeaf() bool {
	if enabled, _ := c.nc.ConnectedServerJetStream(); !enabled {
		return c.nc.IsConnected()
	}
	if domain := c.domain.Load(); domain != nil && *domain != "" {
		return *domain != c.nc.ConnectedDomain()
	}
	domain := c.js.Options().Domain
	return domain != "" && domain != c.nc.ConnectedDomain()
}

// MaxEntry returns the size up to which an entry of ParkedBucket can be read by any client, also behind a leaf node.
func (c *Conn) MaxEntry() int { return c.maxInFiles() / 10 * 7 }

// mayOverflow returns the stream's state if the leader's answer to q may be too large for a leaf node, and otherwise nil. A stream's
// max_msg_size proves nothing: it may hold messages from before that was lowered. If all of ParkedBucket is within MaxEntry, it notes that
// in smallFrom, so that later calls need no request.
func (c *Conn) mayOverflow(ctx context.Context, stream string, q msgGet) (*streamInfo, error) {
	if stream == "KV_"+Bucket || !c.BehindLeaf() {
		return nil, nil
	}
	if stream == ParkedStream && c.isSmall(q) {
		return nil, nil
	}
	info, err := c.streamInfo(ctx, stream)
	if err != nil {
		return nil, fmt.Errorf("read state of stream %s: %w", stream, err)
	}
	if stream == ParkedStream && info.bytes <= c.MaxEntry() {
		c.smallFrom.Store(">", uint64(0))
		return nil, nil
	}
	return info, nil
}

// isSmall reports whether the entry of ParkedBucket that q asks for is known to be within MaxEntry. Only keys "row.…" and "part.…" that an
// earlier release wrote can be larger. false is the safe answer: it only costs more requests.
func (c *Conn) isSmall(q msgGet) bool {
	for _, pattern := range []string{">", q.NextFor} {
		value, _ := c.smallFrom.Load(pattern)
		if from, ok := value.(uint64); ok && q.Seq >= from {
			return true
		}
	}
	key, named := strings.CutPrefix(cmp.Or(q.LastFor, q.NextFor), parkedSubject(""))
	return named && !strings.HasPrefix(key, "row.") && !strings.HasPrefix(key, "part.")
}

// getMsg returns the message that q asks for, nil if there is none. It asks the leader, unless the answer may be too large for a leaf node.
// Then it asks replicas first. If they have nothing, they may only lag, so nil always rests on the leader's state or answer. If the state
// shows the message and no replica returns it, the error is errIncomplete.
func (c *Conn) getMsg(ctx context.Context, stream string, q msgGet) (*Message, error) {
	for try := range lagTries {
		info, err := c.mayOverflow(ctx, stream, q)
		switch {
		case err != nil:
			return nil, err
		case info == nil:
			return c.askLeader(ctx, stream, q)
		case q.isOutside(info.state):
			return nil, nil
		}
		m, err := c.getRaw(ctx, &info.config, q)
		switch {
		case errors.Is(err, errNoRawRead) && !q.optional:
			return c.riskLeader(ctx, stream, q)
		case err != nil:
			return nil, fmt.Errorf("read a message of stream %s: %w", stream, err)
		case stream == ParkedStream:
			return c.currentEntry(ctx, q, m)
		case m != nil:
			return m, nil
		case !q.isInside(info.state) && (info.config.Replicas == 1 || try > 2):
			return c.askLeader(ctx, stream, q)
		}
		if err := retry.Sleep(ctx, time.Duration(try)*tailIdle); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("read message %d of stream %s: a replica lags: %w", q.Seq, stream, errIncomplete)
}

// isOutside reports whether a stream's state shows that g finds nothing.
func (g msgGet) isOutside(s State) bool {
	if s.Messages == 0 || g.Seq > s.Last {
		return true
	}
	return !g.searches() && g.Seq < s.First
}

// isInside reports whether a stream's state shows that g finds a message.
func (g msgGet) isInside(s State) bool {
	return !g.isOutside(s) && s.Deleted == 0 && cmp.Or(g.LastFor, g.NextFor, ">") == ">"
}

// searches reports whether g asks by subject, so that a message after g.Seq may answer it.
func (g msgGet) searches() bool { return g.LastFor != "" || g.NextFor != "" }

// currentEntry asks the leader, because keys are overwritten, unless the entry that a replica has returned is too large for that. m is that
// entry. If it is nil after a search, later searches from there on count as small.
func (c *Conn) currentEntry(ctx context.Context, q msgGet, m *Message) (*Message, error) {
	if m != nil && (&nats.Msg{Header: m.Header, Data: m.Data}).Size() > c.MaxEntry() {
		return m, nil
	}
	if m == nil && q.NextFor != "" {
		c.smallFrom.Store(q.NextFor, q.Seq)
	}
	return c.askLeader(ctx, ParkedStream, q)
}

// riskLeader is the last resort. A lost answer may have closed the link, so the request is not repeated soon.
func (c *Conn) riskLeader(ctx context.Context, stream string, q msgGet) (*Message, error) {
	request := "STREAM.MSG.GET." + stream
	if c.avoids(request) {
		return nil, fmt.Errorf("read a message of stream %s: %w: %w", stream, errIncomplete, errNoRawRead)
	}
	m, err := c.askLeader(ctx, stream, q)
	if errors.Is(err, context.DeadlineExceeded) {
		c.avoid(request, avoidLost)
	}
	return m, err
}

// getRaw asks any replica. It returns nil if that has no such message. The error is errNoRawRead if neither a direct get nor a consumer is
// possible.
func (c *Conn) getRaw(ctx context.Context, stream *jetstream.StreamConfig, q msgGet) (*Message, error) {
	request := directGet + stream.Name
	direct := stream.AllowDirect && !c.avoids(request)
	// The headers of a direct get may be too much for a message of another publisher, so a consumer is preferred after a lost answer.
	if !direct || c.avoids(request+" first") {
		if m, err := c.getConsumed(ctx, stream, q); !direct || !errors.Is(err, errNoRawRead) {
			return m, err
		}
	}
	m, err := c.getDirect(ctx, stream.Name, q)
	switch {
	case errors.Is(err, nats.ErrPermissionViolation):
		c.noteDenied(request)
	case errors.Is(err, context.DeadlineExceeded):
		c.avoid(request+" first", avoidLost)
		return nil, err
	case !isAny(err, nats.ErrNoResponders, errIncomplete):
		return m, err
	}
	return c.getConsumed(ctx, stream, q)
}

// getDirect is getRaw by a direct get. It removes the headers that the server has added.
func (c *Conn) getDirect(ctx context.Context, stream string, q msgGet) (*Message, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	ctx, done := c.optional(ctx, c.prefix+directGet+stream)
	defer done()
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	answer, err := c.nc.RequestWithContext(ctx, c.prefix+directGet+stream, body)
	if err != nil {
		return nil, causeOf(ctx, err)
	}
	h := answer.Header
	m := &Message{Stream: takeLast(h, nats.JSStream), Subject: takeLast(h, nats.JSSubject), Header: h, Data: answer.Data}
	if m.Stream == "" && h.Get("Status") == "404" {
		return nil, nil
	}
	m.Seq, _ = strconv.ParseUint(takeLast(h, nats.JSSequence), 10, 64)
	if m.At, err = time.Parse(time.RFC3339Nano, takeLast(h, nats.JSTimeStamp)); err != nil || m.Seq == 0 || m.Stream != stream {
		return nil, errIncomplete // a refusal, or the answer of a mirror
	}
	return m, nil
}

// takeLast removes the value that the server has added to a header, and returns it.
func takeLast(h nats.Header, name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	h[name] = values[:len(values)-1]
	if len(values) == 1 {
		delete(h, name)
	}
	return values[len(values)-1]
}

// getConsumed is getRaw through a temporary consumer. That skips deleted messages, so a later message answers q only if q searches.
func (c *Conn) getConsumed(ctx context.Context, stream *jetstream.StreamConfig, q msgGet) (*Message, error) {
	if stream.Retention != jetstream.LimitsPolicy { // a consumer would remove the message
		return nil, errNoRawRead
	}
	select { // one at a time, to leave consumers to applications
	case c.consuming <- struct{}{}:
		defer func() { <-c.consuming }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	r, err := c.waitForReader(ctx, stream.Name, q)
	if err != nil {
		return nil, err
	}
	defer r.close(ctx)
	for m, err := range r.pull.Fetch(ctx) {
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errIncomplete, err)
		}
		meta, err := m.Metadata()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errIncomplete, err)
		}
		if seq := meta.Sequence.Stream; seq == q.Seq || (seq > q.Seq && q.searches()) {
			return &Message{Stream: stream.Name, Seq: seq, Subject: m.Subject, Header: m.Header, Data: m.Data, At: meta.Timestamp.UTC()}, nil
		}
	}
	return nil, nil
}

// waitForReader creates a reader that begins with the answer to q. At max_consumers it waits, unless that was in vain the last time. If no
// consumer becomes free, the error is errNoRawRead.
func (c *Conn) waitForReader(ctx context.Context, stream string, q msgGet) (*reader, error) {
	config := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPolicy, FilterSubject: consumerFilter([]string{cmp.Or(q.LastFor, q.NextFor)})}
	if q.LastFor == "" {
		config.DeliverPolicy, config.OptStartSeq = jetstream.DeliverByStartSequencePolicy, q.Seq
	}
	waiting := "wait for " + stream
	for began := time.Now(); ; {
		r, err := c.newReader(ctx, stream, config, 1)
		if !hasCode(err, codeMaxConsumers) {
			c.avoided.Delete(waiting)
			return r, err
		}
		if c.avoids(waiting) || time.Since(began) > consumerWait {
			c.avoid(waiting, avoidLost)
			return nil, errNoRawRead
		}
		if err := retry.Sleep(ctx, retryReading); err != nil {
			return nil, err
		}
	}
}
