package doctor

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// stream is a stream that outboxes are published to.
type stream struct {
	name     string
	subjects []string // published to it
	review   *publish.Review
	info     *jetstream.StreamInfo // if the stream does not exist: as run would create it; nil if run would not
	err      error                 // why it could not be read
	skew     clock                 // of the NATS server
}

// refusals ends a request as soon as the server reports a permission error, because no other reply follows.
type refusals struct {
	waits pgsession.Waits
	// turn is held during a request.
	turn sync.Mutex

	mu      sync.Mutex
	asking  context.CancelCauseFunc
	refused []error
}

// record is called by the NATS connection, on its own goroutine, with each permission error or refused reconnect.
func (r *refusals) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refused = append(r.refused, err)
	if r.asking != nil {
		r.asking(err)
	}
}

// all returns the errors recorded so far.
func (r *refusals) all() []error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.refused)
}

// ask makes one request. It returns the permission error if the server reports one instead of an answer.
// It waits gatherTimeout for each answer. Calls take turns, because any permission error that arrives meanwhile is taken for this request's.
func (r *refusals) ask(ctx context.Context, question func(context.Context) error) error {
	r.turn.Lock()
	defer r.turn.Unlock()

	ctx, cancel := r.waits.WhileAnswered(ctx, gatherTimeout)
	defer cancel()
	ctx, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)

	r.mu.Lock()
	r.asking = refuse
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.asking = nil
	}()

	err := question(ctx)
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause
	}
	return err
}

// readNATSFacts connects to NATS, and reads the permissions, the checkpoint, the streams and the account. Each failure is stored in f. It runs
// after readPostgresFacts, because the subjects of a table depend on its definition. Without a connection, f.streams stays empty.
func (f *Facts) readNATSFacts(ctx context.Context) {
	f.nats, f.natsErr = f.dialNATS(ctx)
	if f.natsErr != nil {
		f.checkpointErr = f.natsErr
		return
	}
	f.source.CountAnswers(f.nats)

	_ = f.refusals.ask(ctx, func(ctx context.Context) (err error) { // after an error, f.grants is nil
		f.grants, err = f.nats.Grants(ctx)
		return err
	})
	f.kindErr = f.refusals.ask(ctx, func(ctx context.Context) error { return records.Of(f.source, f.nats).CheckKind(ctx) })

	if !f.polls() {
		f.readCheckpoint(ctx)
	}
	if f.checkpoint != nil && f.tablesErr == nil && f.reconnect() {
		f.tablesErr = f.source.DescribeTablesOf(ctx, f.sql, f.checkpoint)
	}

	for _, o := range f.source.All() {
		for _, filter := range o.Filters() {
			for _, subject := range f.config.SubjectsWithin(o.StreamName, filter) {
				f.addStream(o.StreamName, subject)
			}
		}
	}
	for _, s := range f.streams {
		f.readStream(ctx, s)
		if r := s.review; r != nil && r.Exists && r.Refused == nil { // rows outside the stream are parked
			s.subjects = event.IntersectSubjects(s.subjects, r.Subjects)
		}
	}

	f.readAccount(ctx)
}

// dialNATS connects to NATS, and sets f.jwt and f.asOperator. An operator is known by its name, or because it may read only the replies to operators.
// A user that may read no replies stays connected, since it may be the bridge's: checkPermissions then says what it lacks.
func (f *Facts) dialNATS(ctx context.Context) (*publish.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := f.source.DialNATS(ctx, publish.Hooks{Refused: f.refusals.record})
	if err != nil {
		return nil, err
	}

	f.jwt = natsuser.JWTOf(conn.NATS())
	f.asOperator = natsuser.MustNotPublish(natsUser(f.config, f.jwt))
	refusal := natsuser.CheckInbox(ctx, conn.NATS())
	if refusal == nil {
		return conn, nil
	}

	if ofOperator := dialAsOperator(ctx, f.refusals, f.config, f.source); ofOperator != nil {
		conn.Close()
		f.asOperator = true
		return ofOperator, nil
	}
	if f.asOperator {
		conn.Close()
		return nil, &publish.RefusedError{Doing: "use NATS", Err: refusal, Fix: natsuser.NeedsBridge}
	}
	return conn, nil
}

// natsUser returns the name of the NATS user, from its JWT or the configuration. It is "" if neither has one.
func natsUser(cfg *config.Config, jwt *natsuser.JWT) string {
	if jwt != nil {
		return jwt.Name
	}

	first, _, _ := strings.Cut(cfg.NATS.URL, ",")
	if u, err := url.Parse(first); err == nil && u.User != nil {
		return u.User.Username()
	}
	return cfg.NATS.User
}

// dialAsOperator returns a connection with the inbox of operators, or nil if the user may not read that inbox.
func dialAsOperator(ctx context.Context, refused *refusals, cfg *config.Config, configured *source.Source) *publish.Conn {
	own := *cfg
	own.NATS.InboxPrefix = natsuser.OperatorInbox(own.NATS.InboxPrefix)
	src, err := source.New(&own, configured.Log)
	if err != nil {
		return nil
	}

	conn, err := src.DialNATS(ctx, publish.Hooks{Refused: refused.record})
	if err != nil {
		return nil
	}
	if natsuser.CheckInbox(ctx, conn.NATS()) != nil {
		conn.Close()
		return nil
	}
	return conn
}

func (f *Facts) readCheckpoint(ctx context.Context) {
	f.checkpointErr = f.refusals.ask(ctx, func(ctx context.Context) (err error) {
		f.stored, err = f.nats.ReadCheckpoint(ctx, f.config.Source.Name)
		return err
	})
	f.checkpoint = history.UnlessRefused(f.stored, f.server != nil && f.server.Slot != nil)
	f.bucket, _ = streamInfo(ctx, f.nats, f.refusals, "KV_"+publish.Bucket) // the bucket may not exist yet
}

// streamInfo reads the configuration and the state of a stream.
func streamInfo(ctx context.Context, conn *publish.Conn, refused *refusals, name string) (info *jetstream.StreamInfo, err error) {
	err = refused.ask(ctx, func(ctx context.Context) error {
		handle, err := conn.JetStream().Stream(ctx, name)
		if err != nil {
			return err
		}
		info = handle.CachedInfo()
		return nil
	})
	return info, err
}

func (f *Facts) addStream(name, subject string) {
	for _, s := range f.streams {
		if s.name == name {
			s.subjects = append(s.subjects, subject)
			return
		}
	}
	f.streams = append(f.streams, &stream{name: name, subjects: []string{subject}})
}

// readStream fills in s, which has its name. If s.err stays nil, s.review is set.
func (f *Facts) readStream(ctx context.Context, s *stream) {
	before := time.Now()
	s.err = f.refusals.ask(ctx, func(ctx context.Context) (err error) {
		s.review, err = start.ReviewStream(ctx, f.source, f.nats, s.name, f.checkpoint)
		return err
	})
	if s.err != nil {
		return
	}

	if !s.review.Exists {
		if s.review.Refused == nil {
			s.info = &jetstream.StreamInfo{Config: s.review.Config}
		}
		return
	}

	if !s.review.Now.IsZero() {
		s.skew = clockOf(before, s.review.Now, time.Now())
	}
	s.info, s.err = streamInfo(ctx, f.nats, f.refusals, s.name)
}
