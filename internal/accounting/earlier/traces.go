package earlier

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// tracedMessages limits the search for events of an earlier start: only so many of a stream's newest messages are read.
const tracedMessages = 100_000

// publishedName is the name under which an outbox was published: its source and its table. Both are part of each message id.
type publishedName struct{ source, table string }

// trace holds what one message in the stream shows about its row: its key, its aggregate and its times.
type trace struct {
	key string
	// aggregate is the id of the aggregate, or "" if it is not known.
	aggregate string
	stored    time.Time
	// committed is when the row's transaction was committed. Only messages from a slot carry that time, so it is zero for a polled row.
	committed time.Time
}

// streamTraces holds the events at the end of a stream, oldest first.
type streamTraces struct {
	byName map[publishedName][]trace
	// trimmed is set if the stream has removed its oldest messages. Finding no event of a source then does not prove that it never
	// published.
	trimmed bool
	// partial is set if the stream has more than tracedMessages sequences, so that its older messages were not read.
	partial bool
}

// tracer reads each stream at most once, however many outboxes ask for it.
type tracer struct {
	search  Search
	streams map[string]streamTraces
	infos   *memo[string, *jetstream.StreamInfo]
}

func (s Search) newTracer() tracer {
	return tracer{s, map[string]streamTraces{}, &memo[string, *jetstream.StreamInfo]{}}
}

// info returns the configuration and the state of a stream, or nil if the stream does not exist. It asks NATS only once for each
// stream.
func (t tracer) info(ctx context.Context, stream string) (*jetstream.StreamInfo, error) {
	return t.infos.ask(stream, func() (*jetstream.StreamInfo, error) { return t.search.streamInfo(ctx, stream) })
}

// read returns the events among the last tracedMessages sequences of a stream, from all sources. It leaves out deliberate redeliveries. A
// stream that does not exist has no events. The result is cached, so callers must not change it.
func (t tracer) read(ctx context.Context, stream string) (streamTraces, error) {
	if found, ok := t.streams[stream]; ok {
		return found, nil
	}

	found := streamTraces{byName: map[publishedName][]trace{}}
	info, err := t.info(ctx, stream)
	if info == nil || info.State.LastSeq == 0 {
		return found, err
	}
	found.trimmed = info.State.FirstSeq > 1
	st, err := t.search.conn.OpenStream(ctx, stream, nil)
	if err != nil {
		return found, errorpolicy.FromNATS(err)
	}

	end := info.State.LastSeq
	found.partial = end > tracedMessages
	for m, err := range st.Read(ctx, end-min(end, tracedMessages), end) {
		if err != nil {
			return found, errorpolicy.FromNATS(err)
		}
		id, ok := event.ParseMsgID(m.MsgID())
		if !ok || id.Run != "" || m.Header.Get(event.HeaderID) == "" {
			continue
		}
		name := publishedName{id.Source, id.Table}
		_, aggregate, _ := m.Aggregate()
		found.byName[name] = append(found.byName[name], trace{strings.Clone(id.Key), strings.Clone(aggregate), m.At, m.CommittedAt()})
	}

	t.streams[stream] = found
	return found, nil
}

// streamInfo asks NATS for the configuration and the state of a stream. It returns nil if the stream does not exist.
func (s Search) streamInfo(ctx context.Context, name string) (*jetstream.StreamInfo, error) {
	st, err := s.conn.JetStream().Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	return st.CachedInfo(), nil
}

// firstAndLast returns the oldest and the newest event of a source. They are zero if it has none.
func (s streamTraces) firstAndLast(sourceName string) (first, last trace) {
	for name, events := range s.byName {
		if name.source != sourceName {
			continue
		}
		if first.stored.IsZero() || events[0].stored.Before(first.stored) {
			first = events[0]
		}
		if newest(events).stored.After(last.stored) {
			last = newest(events)
		}
	}
	return first, last
}

func newest(events []trace) trace {
	if len(events) == 0 {
		return trace{}
	}
	return events[len(events)-1]
}

// LastSent returns when the row of an outbox's newest event was committed. It searches only the stream's last tracedMessages
// sequences. The result is zero if they hold no event of the outbox, or if no slot has sent the newest one.
func (s Search) LastSent(ctx context.Context, o *source.Outbox) (time.Time, error) {
	found, err := s.newTracer().read(ctx, o.StreamName)
	return newest(found.byName[s.nameOf(o)]).committed, err
}

// HasEvents reports whether a start would find an event of the source in a stream. To predict that, it searches as the start does: by the
// source's subjects with a slot, and among the last tracedMessages sequences with polling.
func (s Search) HasEvents(ctx context.Context, stream string) (bool, error) {
	name := s.sourceName()
	if !s.source.Polls() {
		last, err := s.conn.LastEvent(ctx, stream, s.source.Subjects(stream), name)
		return last != nil, errorpolicy.FromNATS(err)
	}
	found, err := s.newTracer().read(ctx, stream)
	_, last := found.firstAndLast(name)
	return !last.stored.IsZero(), err
}

func (s Search) nameOf(o *source.Outbox) publishedName {
	return publishedName{s.sourceName(), o.Table.Name}
}

// anyRow reports whether the table has a row that meets an SQL condition. It returns false if the role may not read the table.
func anyRow(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, where string) (exists bool, err error) {
	if may, err := outboxsql.MayRead(ctx, sql, t.Name); !may || err != nil {
		return false, err
	}
	err = sql.QueryRow(ctx, existsSQL(t, where)).Scan(&exists)
	return exists, err
}

func existsSQL(t *outboxsql.Table, where string) string {
	return "SELECT EXISTS (SELECT" + t.From() + " WHERE " + where + ")"
}

// LastPublished returns the commit time of the source's newest event in any of its streams. It is zero if they hold none.
func (s Search) LastPublished(ctx context.Context) (at time.Time, err error) {
	for _, sc := range s.source.Config.Streams {
		if len(s.source.Subjects(sc.Name)) == 0 { // the source may have no permission for a stream that it does not use
			continue
		}
		last, err := s.conn.LastEvent(ctx, sc.Name, s.source.Subjects(sc.Name), s.sourceName())
		if err != nil {
			return at, err
		}
		if last != nil && last.CommittedAt().After(at) {
			at = last.CommittedAt()
		}
	}
	return at, nil
}
