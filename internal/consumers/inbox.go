package consumers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/process/samestream"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// inboxRow is a consumer with the rest of its row in tidegate_inbox.reader.
type inboxRow struct {
	*Consumer
	created string // of the stream
	stored  int64  // when the message at Consumer.finished was stored, in ns since 1970; 0: unknown
}

// inboxesSQL is a format. Its arguments are the expressions for the id of an event, and for the time at which it was parked.
const inboxesSQL = `SELECT consumer, stream, seq, stored, greatest(seq, seen), subjects, ` + receiver.RunningSQL + `, failing, waiting, oldest,
		coalesce((SELECT left(error, 1000) FROM tidegate_inbox.parked WHERE consumer = r.consumer AND id = first), ''),
		coalesce((SELECT left(%[1]s, 1000) FROM tidegate_inbox.parked WHERE consumer = r.consumer AND id = first), '')
	FROM tidegate_inbox.reader AS r, LATERAL (SELECT count(error) AS failing, count(*) - count(error) AS waiting,
		min(%[2]s) FILTER (WHERE error IS NULL AND isfinite(%[2]s)) AS oldest,
		min(id) FILTER (WHERE error IS NOT NULL) AS first FROM tidegate_inbox.parked WHERE consumer = r.consumer) AS parked`

// inboxes returns the inboxes of all streams in the database. If only their notes cannot be read, it returns them together with the error.
func (db *Database) inboxes(ctx context.Context) ([]inboxRow, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	waits, err := db.waits(ctx)
	if err != nil {
		return nil, err
	}

	failingID := "''"
	if db.reads("parked.msg_id") {
		failingID = "msg_id"
	}
	parkedAt := "NULL::timestamptz"
	if db.reads("parked.parked_at") {
		parkedAt = "parked_at"
	}

	rows, _ := db.Conn.Query(ctx, fmt.Sprintf(inboxesSQL, failingID, parkedAt)) // CollectRows returns the error
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (inboxRow, error) {
		r := inboxRow{Consumer: &Consumer{Identity: Identity{Kind: Inbox, Database: db.Name, ByURL: db.Named}, State: Stopped, db: db}}
		var stream, subjects string
		var running bool
		var oldest pgtype.Timestamptz
		err := row.Scan(&r.Name, &stream, &r.finished, &r.stored, &r.after, &subjects, &running, &r.Failing, &r.Waiting, &oldest, &r.Error, &r.FailingEvent)
		r.OldestWaiting = oldest.Time.UTC()
		if at := strings.LastIndex(stream, "@"); at >= 0 {
			r.Stream, r.created = stream[:at], stream[at+1:]
		}
		if subjects != "" {
			r.Subjects = strings.Split(subjects, " ")
		}
		if running {
			r.State, r.Wait = Running, waits[r.Name]
		}
		return r, err
	})
	if err != nil {
		return nil, err
	}
	return all, db.readNotes(ctx, all)
}

// Find returns the inbox of a name, or nil. It does not ask NATS, so Behind, Oldest and Level are not set. If the inbox is found, a failure to
// read its notes is ignored.
func (db *Database) Find(ctx context.Context, name string) (*Consumer, error) {
	all, err := db.inboxes(ctx)
	for _, row := range all {
		if row.Name == name {
			return row.Consumer, nil
		}
	}
	return nil, err
}

// addInbox adds a consumer, and marks it as unknown unless its position is of this very stream. For that, the stream must not have been
// created again, and the position must not be beyond its end. The last finished message must also have the recorded time, if it
// still exists.
func (s *survey) addInbox(ctx context.Context, r inboxRow) {
	s.Consumers = append(s.Consumers, r.Consumer)
	stream := s.streams[r.Stream]
	if stream == nil {
		r.unknown = "its stream cannot be read"
		return
	}
	r.MaxAge = stream.Config.MaxAge
	same := samestream.Of(stream).HasPosition(r.created, r.finished, r.stored) && r.after <= stream.State.LastSeq
	comparesItself := r.State != Stopped && r.created == stream.Created.UTC().Format(time.RFC3339Nano)
	verifiable := !comparesItself && r.stored != 0 && r.finished >= max(stream.State.FirstSeq, 1)
	if same && verifiable {
		m, err := s.conn.NextMessage(ctx, r.Stream, ">", r.finished-1)
		if err != nil {
			r.unknown = err.Error()
		}
		same = m == nil || m.Seq != r.finished || m.At.UnixNano() == r.stored
	}
	if !same {
		r.unknown = "its position is of another stream of this name: of another environment, or from before a restore"
	}
}

// mostCompared is up to how many unread messages are compared with the ids that an inbox has finished.
const mostCompared = 5000

// leastPerFilter is from how many unread messages for each subject they are read subject by subject. With several filters,
// nats-server visits all matching subjects of a storage block for each message.
const leastPerFilter = 100

// countInboxes sets Behind and Dropped of each inbox whose position is known. It moves after beyond the dropped messages, so it must run only
// once. Behind is an upper bound. Outside the background, count narrows it, unless a temporary consumer could affect the retention of messages
// or take the stream's last free place.
func (s *survey) countInboxes(ctx context.Context) {
	for _, c := range s.Consumers {
		if c.Kind != Inbox || c.unknown != "" {
			continue
		}
		stream := s.streams[c.Stream]
		dropped := max(stream.State.FirstSeq, 1) - 1
		if c.after < dropped {
			c.Dropped, c.Lost, c.after = dropped-c.after, c.takesAll(stream), dropped
			c.unnoted = c.Dropped
		}
		c.Behind = new(min(stream.State.LastSeq-c.after, stream.State.Msgs))
		c.BehindAtMost = *c.Behind > 0
		crowded := stream.Config.MaxConsumers > 0 && stream.State.Consumers+2 > stream.Config.MaxConsumers
		harmless := stream.Config.Retention == jetstream.LimitsPolicy && !crowded
		if c.BehindAtMost && harmless && !s.reader.Background {
			_ = s.count(ctx, c, stream) // after an error, the upper bound stays
		}
	}
}

// addWaiting adds the backlog in the tables of the inboxes to that in the streams.
func (s *survey) addWaiting() {
	for _, c := range s.Consumers {
		if c.Behind != nil {
			c.Behind = new(*c.Behind + uint64(c.Waiting))
		}
	}
}

// count narrows the upper bound with a temporary consumer. Workers and partitions finish events beyond the saved position, so the number
// is exact only once the ids are compared.
func (s *survey) count(ctx context.Context, c *Consumer, stream *jetstream.StreamInfo) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	own, remove, err := s.openUnread(ctx, c, stream, c.Subjects)
	if err != nil {
		return err
	}
	pending := own.CachedInfo().NumPending
	c.Behind, c.BehindAtMost = &pending, pending > 0
	fewEnough := pending > 0 && pending <= mostCompared && c.db.readsIDs
	if fewEnough && len(c.Subjects) > 1 && int(pending) >= leastPerFilter*len(c.Subjects) {
		if err := remove(); err != nil {
			return err
		}
		return s.countBySubject(ctx, c, stream)
	}
	defer func() { _ = remove() }() // it expires otherwise
	if !fewEnough {
		return nil
	}
	found := backlog{sequences: map[uint64]bool{}}
	if err := s.readBacklog(ctx, own, &found); err != nil {
		return err
	}
	return c.subtractFinished(ctx, found)
}

// countBySubject compares the ids through one temporary consumer after the other.
func (s *survey) countBySubject(ctx context.Context, c *Consumer, stream *jetstream.StreamInfo) error {
	found := backlog{sequences: map[uint64]bool{}}
	for _, subject := range c.Subjects {
		own, remove, err := s.openUnread(ctx, c, stream, []string{subject})
		if err != nil {
			return err
		}
		readErr := s.readBacklog(ctx, own, &found)
		if err := errors.Join(readErr, remove()); err != nil {
			return err
		}
	}
	return c.subtractFinished(ctx, found)
}

// openUnread creates a temporary consumer for the headers of the messages behind an inbox's position.
// filters is c.Subjects, or one of them. The caller calls remove, which also works after ctx has ended. If that fails, it counts the consumer in
// stream, so that countInboxes sees the place as taken.
func (s *survey) openUnread(ctx context.Context, c *Consumer, stream *jetstream.StreamInfo, filters []string) (own jetstream.Consumer, remove func() error, err error) {
	const grace = 5 * time.Second
	settings := jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: c.after + 1, FilterSubjects: filters,
		HeadersOnly:       true,
		InactiveThreshold: min(grace, cmp.Or(stream.Config.ConsumerLimits.InactiveThreshold, grace)),
	}
	if len(c.Subjects) == 1 { // nats-server 2.9 knows only this field
		settings.FilterSubject, settings.FilterSubjects = c.Subjects[0], nil
	}
	own, err = natstier.CreateReader(ctx, s.conn.JetStream(), c.Stream, settings)
	if err != nil {
		return nil, nil, err
	}
	return own, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		err := s.conn.JetStream().DeleteConsumer(ctx, c.Stream, own.CachedInfo().Name)
		if err != nil {
			stream.State.Consumers++ // until it expires
		}
		return err
	}, nil
}

// backlog is the messages behind an inbox's position.
type backlog struct {
	messages uint64
	// identified counts those whose id is known.
	identified uint64
	// ids has the forms in which the inbox may have stored them.
	ids []string
	// sequences has those that were read. Two subjects can match the same message.
	sequences map[uint64]bool
}

// readBacklog adds the pending messages of a new consumer to b.
// Those that it does not get to read count in messages but not in identified, so the result remains an upper bound.
func (s *survey) readBacklog(ctx context.Context, own jetstream.Consumer, b *backlog) error {
	pending := own.CachedInfo().NumPending
	if pending == 0 {
		return nil
	}
	b.messages += pending
	batch, err := s.fetch(ctx, own.CachedInfo(), int(min(pending, mostCompared)))
	if err != nil {
		return err
	}
	for _, m := range batch {
		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		if b.sequences[meta.Sequence.Stream] {
			b.messages--
			continue
		}
		b.sequences[meta.Sequence.Stream] = true
		if id := m.Header.Get(nats.MsgIdHdr); id != "" {
			b.ids = append(b.ids, storedForms(id)...)
			b.identified++
		}
	}
	return nil
}

// subtractFinished sets Behind to the messages of found whose ids are not in the table processed. After an error, c is unchanged.
func (c *Consumer) subtractFinished(ctx context.Context, found backlog) error {
	const query = "SELECT count(*) FROM unnest($2::text[]) AS id JOIN tidegate_inbox.processed ON consumer = $1 AND msg_id = id"
	var finished uint64
	if err := c.db.Conn.QueryRow(ctx, query, c.Name, found.ids).Scan(&finished); err != nil {
		return err
	}
	c.Behind = new(found.messages - min(finished, found.messages))
	c.BehindAtMost = found.identified < found.messages
	c.OldestAtMost = finished > 0 && *c.Behind > 0
	return nil
}
