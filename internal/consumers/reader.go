package consumers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Reader reads the consumers of a source. It is not safe for concurrent use.
type Reader struct {
	Source *source.Source
	URLs   []string // of further databases with an inbox
	// Background bounds the requests of each Read, for a caller that repeats it. It then creates no consumer, so the counts of inboxes
	// are upper bounds. The ages of very many consumers become known only in later rounds.
	Background bool
	// Records makes each Read store what it has seen in NATS, where every other Reader finds it. Only the active bridge sets it.
	Records bool

	memory         memory
	oldest         map[unread]position
	checkedFilters map[streamFilter]checkedFilter
	deniedAt       map[string]time.Time // by stream: when the list of its consumers was denied
	deniedLogin    login                // the login of deniedAt
}

// login tells the logins to NATS apart. Each may have other permissions.
type login struct {
	conn       *publish.Conn
	reconnects uint64
}

// survey is the work on one Report.
type survey struct {
	Report
	reader    *Reader
	conn      *publish.Conn
	streams   map[string]*jetstream.StreamInfo
	databases []*Database
}

// Read returns the state of all consumers. What cannot be read is a part of the report.
//
// The order of the steps matters. findOldest needs the Behind of countInboxes, before addWaiting adds events that are not unread. dropIdleWaits,
// checkFilters and compare use the oldest message. record and advise use the levels of judge.
func (r *Reader) Read(ctx context.Context, conn *publish.Conn) *Report {
	var names []string
	for _, stream := range r.Source.Config.Streams {
		names = append(names, stream.Name)
	}
	before, err := r.recall(ctx, conn) // first, so that no history is newer than what is read now
	s := r.list(ctx, conn, names...)
	if r.Records { // record begins a damaged one anew
		err = kvrecord.UnlessDamaged(err)
	}
	if err != nil && len(s.Consumers) > 0 {
		hint := cmp.Or(exitcode.Hint(err), "tidegate doctor checks the access to NATS")
		s.Unseen = append(s.Unseen, Unseen{Kind: Durable, What: "earlier losses of consumers: " + err.Error(), Hint: hint})
	}
	defer Close(ctx, s.databases)
	s.countInboxes(ctx)
	s.findOldest(ctx)
	s.addWaiting()
	s.dropIdleWaits()
	s.checkFilters(ctx)
	s.checkSpelling(ctx)

	s.At = time.Now().UTC()
	after := s.compare(before)
	s.addNotedLosses()
	s.judge()
	recalled := err == nil // a record that could not be read must not be replaced
	if r.Background && recalled {
		r.memory = after
	}
	if r.Records && recalled {
		s.Unrecorded = s.record(ctx, after)
	}
	s.advise()
	return new(s.Report)
}

// list finds the consumers of some streams, with their positions. The caller closes the databases.
func (r *Reader) list(ctx context.Context, conn *publish.Conn, streams ...string) *survey {
	s := &survey{reader: r, conn: conn, streams: map[string]*jetstream.StreamInfo{}}
	s.Consumers = []*Consumer{}
	s.databases, s.Unseen = r.Connect(ctx)
	var inboxes []inboxRow
	for _, db := range s.databases { // before the streams, which then reach every position
		found, err := db.inboxes(ctx)
		if err != nil {
			s.Unseen = append(s.Unseen, unreadable(db.Name, err))
		}
		inboxes = append(inboxes, found...)
	}
	for _, name := range streams {
		if err := s.listDurables(ctx, name); err != nil {
			s.Unseen = append(s.Unseen, Unseen{Durable, fmt.Sprintf("the consumers of stream %s: %v", name, err), exitcode.Hint(err)})
		}
	}
	for _, row := range inboxes {
		if slices.Contains(streams, row.Stream) {
			s.addInbox(ctx, row)
		}
	}
	s.dropKnownReaders()
	return s
}
