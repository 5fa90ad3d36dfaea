package doctor

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Facts holds the state of PostgreSQL and NATS, which is read once for all checks. What could not be read has an error
// in its place.
type Facts struct {
	config   *config.Config
	options  Options
	source   *source.Source
	outboxes []*source.Outbox // in the order of config.Outboxes; "outbox i" is an index of both
	slot     slot.Config
	provider string

	// limit returns a context that ends with the run, or when no server has answered for a time.
	limit func(time.Duration) (context.Context, context.CancelFunc)
	// silence is that time for a check.
	silence time.Duration
	// helpers are copies with connections of their own, which take a share of the outboxes.
	helpers []*Facts

	sql         *pgx.Conn // nil or closed if sqlErr is set
	sqlErr      error
	sqlLate     error        // an answer did not come while the facts were read
	server      *slot.Server // nil if it could not be read; its Slot is nil if there is none, and with polling
	serverErr   error
	database    database
	databaseErr error
	skew        clock // of PostgreSQL
	publication publication
	pubErr      error
	tables      map[string]*tableFacts // outboxes, feature tables and tables[]; may be incomplete if tablesErr is set
	tablesErr   error
	described   source.Described
	locks       pgsession.TableLocks // on outboxes
	catalog     *slot.Catalog        // nil unless a table is missing: see readDropped
	yieldErr    error                // why the publication does not yield all outboxes
	unstarted   bool                 // see isBeforeFirstStart
	// createsPublication is the table whose fix creates the tables' publication. The check "changes" sets it.
	createsPublication string

	replicationErr error
	walsender      *history.Server // nil if replicationErr is set, and with polling

	nats          *publish.Conn // nil if natsErr is set
	natsErr       error
	asOperator    bool          // the NATS user is not the bridge's, so a refusal says nothing about the bridge
	jwt           *natsuser.JWT // nil unless the login is a JWT
	refusals      *refusals
	grants        *publish.Grants     // nil if they could not be read
	checkpoint    *publish.Checkpoint // nil if there is none, if it cannot be read, and with polling
	checkpointErr error
	stored        *publish.Checkpoint   // checkpoint, or what a refused first start has left
	kindErr       error                 // of CheckKind
	sourceNameErr error                 // the slot was published under another source name, or this could not be checked
	bucket        *jetstream.StreamInfo // of the checkpoints; nil if it does not exist or cannot be read
	stores        []store
	planned       []natstier.Store // the same, as they are configured
	account       *jetstream.AccountInfo
	accountErr    error
	streams       []*stream
}

// clock is how far another host's clock is ahead of the local one. The error is at most within, half the time of the request.
type clock struct {
	ahead, within time.Duration
	known         bool
}

const (
	connectTimeout = 10 * time.Second
	gatherTimeout  = 5 * time.Second // for one request
)

// readFacts reads all facts. The slot is read before the checkpoint, and the end of the WAL again after it, so that a
// running bridge does not look like a divergence. Its only error is an invalid configuration. The caller must close the result.
func readFacts(ctx context.Context, cfg *config.Config, o Options) (*Facts, error) {
	waits := cfg.Waits.Listening()
	cfg = cfg.With(waits)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}

	f := &Facts{config: cfg, options: o, source: src, outboxes: src.Outboxes, slot: src.Slot, provider: o.Provider, refusals: &refusals{waits: waits}}
	f.silence = waits.Answer
	f.limit = func(silence time.Duration) (context.Context, context.CancelFunc) {
		return waits.WhileAnswered(ctx, silence)
	}

	f.readPostgresFacts(ctx)
	f.awaitPatroni(ctx)
	f.readNATSFacts(ctx)
	f.readDropped()
	if !f.polls() {
		f.readReplication(ctx)
	}
	if f.provider == "" {
		f.provider = selfHosted
	}
	f.unstarted = f.server != nil && f.isBeforeFirstStart(ctx)
	f.addHelpers()
	return f, nil
}

// whileAnswered returns the context for one check, or for one outbox in it.
func (f *Facts) whileAnswered() (context.Context, context.CancelFunc) { return f.limit(f.silence) }

// polls reports whether rows are read from their tables and not from a slot.
func (f *Facts) polls() bool { return f.config.Polls() }

// lacksCheckpoint reports whether the source is known to have no checkpoint.
func (f *Facts) lacksCheckpoint() bool { return f.checkpoint == nil && f.checkpointErr == nil }

func (f *Facts) close() {
	f.closeSQL()
	if f.nats != nil {
		f.nats.Close()
	}
}

// readReplication sets f.walsender or f.replicationErr from a replication connection, which it closes again. It may set f.sourceNameErr. It runs
// after readNATSFacts: lacksCheckpoint then implies that f.nats is connected.
func (f *Facts) readReplication(ctx context.Context) {
	if f.server == nil {
		f.replicationErr = errNotAsked
		return
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	stream, err := slot.Connect(ctx, f.slot)
	if err != nil {
		f.replicationErr = err
		return
	}
	defer func() { _ = stream.Close() }()

	f.walsender, f.replicationErr = history.ServerOf(ctx, stream, f.server, f.slot.Slot)
	if f.replicationErr != nil {
		return
	}

	if f.server.Slot != nil && f.lacksCheckpoint() { // it may be stored under another source name
		f.sourceNameErr = f.refusals.ask(ctx, func(ctx context.Context) error {
			return earlier.In(f.source, f.nats).CheckName(ctx, f.walsender.Identity)
		})
	}
}

var errNotAsked = errors.New("no replication connection was tried")

// Preconditions of checks.
func withSlot() need    { return need{"", func(f *Facts) bool { return !f.polls() }} }
func withPolling() need { return need{"", func(f *Facts) bool { return f.polls() }} }

func connected() need {
	return need{"no connection to PostgreSQL (postgres-connection)", func(f *Facts) bool { return f.sqlErr == nil }}
}

func inspected() need {
	return need{"the server's settings could not be read", func(f *Facts) bool { return f.server != nil }}
}

func primary() need {
	return need{"the server is a standby (postgres-primary)", func(f *Facts) bool { return f.server == nil || !f.server.Standby }}
}

func replicating() need {
	return need{"no replication connection (postgres-replication)", func(f *Facts) bool { return f.walsender != nil }}
}

func natsConnected() need {
	return need{"no connection to NATS (nats-connection)", func(f *Facts) bool { return f.nats != nil }}
}

func withJetStream() need {
	return need{"no JetStream (nats-jetstream)", func(f *Facts) bool { return Failed(checkJetStream(context.Background(), f)) == 0 }}
}

func checkpointRead() need {
	return need{"the checkpoint could not be read (nats-checkpoint)", func(f *Facts) bool { return f.nats != nil && f.checkpointErr == nil }}
}
