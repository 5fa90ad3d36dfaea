package publish

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
)

// ParkedBucket is the KV bucket for parked rows, the rows that wait behind them, and operators' requests about both.
const ParkedBucket = "tidegate_parked"

// ParkedStream is the stream behind ParkedBucket.
const ParkedStream = "KV_" + ParkedBucket

// EnsureParkedBucket opens the bucket, and creates it if it does not exist. named means that a checkpoint records entries in the
// bucket. If the bucket is then missing, it was lost: it is not created again, and the error is a *LostError. ordered.Publisher
// can write to the result as to any stream. prefixes are the first parts of the keys that the caller writes. replicas is as in
// StreamConfig.
func (c *Conn) EnsureParkedBucket(ctx context.Context, replicas int, named bool, prefixes ...string) (*Stream, error) {
	look := c.streamInfo
	if named {
		look = c.streamInfoTwice
	}
	_, err := look(ctx, ParkedStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) && !named {
		err = c.createBucket(ctx, jetstream.KeyValueConfig{
			Bucket: ParkedBucket, Description: "tidegate: rows that cannot be published, and requests about them",
			Replicas: replicas, Storage: jetstream.FileStorage, MaxBytes: c.parkedBytes,
		})
	}
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, streamError(ParkedStream, err)
	}
	return c.OpenParkedBucket(ctx, prefixes...)
}

// OpenParkedBucket opens the bucket without creating it. If it does not exist, the error is a *LostError.
func (c *Conn) OpenParkedBucket(ctx context.Context, prefixes ...string) (*Stream, error) {
	own := make([]string, len(prefixes))
	for i, p := range prefixes {
		own[i] = parkedSubject(p + ".>")
	}
	s, err := c.OpenStream(ctx, ParkedStream, own)
	if err != nil {
		return nil, err
	}
	s.bucket = true
	s.replyLen = len(c.nc.NewInbox()) + replyRest
	s.ReadOnly(own)
	return s, nil
}

func parkedSubject(key string) string { return "$KV." + ParkedBucket + "." + key }

// PutSubject returns the subject to which a key's value is published. With a JetStream domain it differs from the subject under
// which the value is stored.
func (c *Conn) PutSubject(key string) string {
	if c.prefix == apiPrefix {
		return parkedSubject(key)
	}
	return c.prefix + parkedSubject(key)
}

// Key returns the key of an entry of ParkedBucket. The revision of the entry is its stream sequence.
func (m *Message) Key() string { return strings.TrimPrefix(m.Subject, parkedSubject("")) }

// ReadKeys returns the entries whose keys match a pattern, in the order in which they were written, without their data.
func (s *Stream) ReadKeys(ctx context.Context, pattern string) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		state, err := s.Info(ctx)
		if err != nil {
			yield(nil, err)
			return
		}
		narrow := *s
		narrow.filter = []string{parkedSubject(pattern)}
		narrow.Read(ctx, max(state.First, 1)-1, state.Last)(yield)
	}
}

// Keys returns the keys that match a pattern, also deleted ones. It takes two requests, however many there are.
func (c *Conn) Keys(ctx context.Context, pattern string) (map[string]bool, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	bucket, err := c.js.Stream(ctx, ParkedStream)
	if err != nil {
		return nil, err
	}
	info, err := bucket.Info(ctx, jetstream.WithSubjectFilter(parkedSubject(pattern)))
	if err != nil {
		return nil, err
	}
	keys := map[string]bool{}
	for subject := range info.State.Subjects {
		keys[strings.TrimPrefix(subject, parkedSubject(""))] = true
	}
	return keys, nil
}

// Get returns the entry of a key, nil if there is none. It asks the leader, because a replica may lag behind.
func (c *Conn) Get(ctx context.Context, key string) (*Message, error) {
	return c.getMsg(ctx, ParkedStream, msgGet{LastFor: parkedSubject(key)})
}

// Next returns the first entry after a revision whose key matches a pattern, nil if there is none.
func (c *Conn) Next(ctx context.Context, pattern string, after uint64) (*Message, error) {
	return c.getMsg(ctx, ParkedStream, msgGet{Seq: after + 1, NextFor: parkedSubject(pattern)})
}

// Put writes a key if it is still at revision, and returns the new revision. Revision 0 means that the key must not exist yet. If
// another client has written the key, the error is ErrChanged.
func (c *Conn) Put(ctx context.Context, key string, data []byte, revision uint64, headers ...event.Header) (uint64, error) {
	m := &nats.Msg{Subject: c.PutSubject(key), Data: data, Header: nats.Header{}}
	for _, h := range headers {
		m.Header.Set(h.Name, h.Value)
	}
	m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, fmt.Sprint(revision))
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	ack, err := c.js.PublishMsg(ctx, m)
	switch {
	case isWrongRevision(err):
		return 0, fmt.Errorf("write key %s of bucket %s: %w", key, ParkedBucket, ErrChanged)
	case err != nil:
		return 0, fmt.Errorf("write key %s of bucket %s: %w", key, ParkedBucket, causeOf(ctx, err))
	}
	return ack.Sequence, nil
}

// Purge removes the entry of a key, unless the key was written again after revision. If the key was ever overwritten, a crash of
// nats-server can bring back one of its older entries.
func (c *Conn) Purge(ctx context.Context, key string, revision uint64) error {
	var answer struct{}
	request := jetstream.StreamPurgeRequest{Subject: parkedSubject(key), Sequence: revision + 1}
	if err := c.call(ctx, "STREAM.PURGE."+ParkedStream, request, &answer); err != nil {
		return fmt.Errorf("remove key %s of bucket %s: %w", key, ParkedBucket, err)
	}
	return nil
}

// ErrChanged means that another client has written an entry since it was read.
var ErrChanged = errors.New("another client has changed it")
