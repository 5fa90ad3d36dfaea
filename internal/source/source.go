// Package source holds a configured source: its database, its outboxes, their streams, and how to connect to them.
package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/router"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Source is a configuration, ready for use. It holds no connections.
type Source struct {
	// Shared is the connection of the recurring checks. It is nil except in a running bridge.
	Shared *pgsession.Shared
	// OnlyReads lets ConnectSQL accept a standby. A command sets it if nothing is changed because of what it reads.
	OnlyReads bool
	// Crashes is shared by the look-ups.
	Crashes *lookup.Crashes

	Config   *config.Config
	Log      *slog.Logger
	Slot     slot.Config
	Outboxes []*Outbox
	// Tables holds the published tables. Each has Changes.
	Tables []*Outbox
	// FeatureTables holds the tables of features whose changes come with the slot's stream.
	FeatureTables []*features.Table

	// bounded is the result of bounds from before any table was described.
	bounded map[string][]string
}

// Outbox is a configured table, with the stream and subjects to which its rows are published.
type Outbox struct {
	Config *config.Outbox
	Table  *event.Table
	Route  *router.Route
	// Mapping is a digest of Table as it is configured.
	Mapping    string
	StreamName string
	// Stream is nil until the stream is opened.
	Stream *publish.Stream
	// Features is the table in which geometries are looked up, or nil.
	Features *lookup.Table
	// Places transforms previous places. It equals Features unless that is nil, and is nil for kind event.
	Places *lookup.Table
	// FeatureTable is nil unless the slot's stream brings the changes of the features.
	FeatureTable *features.Table
	// BodyOverhead is how many bytes are reserved for everything in a message but the geometry.
	BodyOverhead int

	// Rows that cannot be read as configured belong to one aggregate, UnreadableAggregate, so the whole table waits behind the
	// first of them. TableQueueKey is its hash.
	UnreadableAggregate []byte
	TableQueueKey       string

	// Changes is set for a published table, whose Config is then a result of Changes.Outbox. DescribeTables sets Shape or Refused, a
	// *slot.RefusedError. Goroutines that outlive a session read only Changes and StreamName.
	Changes *config.Table
	Shape   *changes.Shape
	Refused error
	// Binding binds Table to the changes of a published table.
	Binding *event.Binding
	// Plain routes changes that were parked without a geometry, while no Shape tells that the table has none. It may be nil.
	Plain *router.Route

	// Removed is set by RemovedOutbox.
	Removed bool

	spec           outboxsql.Spec
	unmappedLogged bool
	// geometry is the value of tables[].geometry that was found for a table that does not set it.
	geometry string
	// storedUnder holds the subjects that the checkpoint records for the stream: see RecallSubjects.
	storedUnder   []string
	unnamedLogged bool
	// dropped is set by LeaveOut.
	dropped atomic.Bool

	// routing is the digest of the table settings that the checkpoint has, or "".
	routing string
}

// New returns the source for a configuration that config.Load has validated. Errors are *exitcode.Error.
func New(cfg *config.Config, log *slog.Logger) (*Source, error) {
	s := &Source{Config: cfg, Log: log, Slot: SlotConfig(cfg, log), Crashes: lookup.NewCrashes()}
	for i := range cfg.Outboxes {
		o, err := s.newOutbox(&cfg.Outboxes[i], nil)
		if err != nil {
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("outboxes[%d] (%s): %w", i, cfg.Outboxes[i].Table, err)}
		}
		s.Outboxes = append(s.Outboxes, o)
		s.Slot.Tables = append(s.Slot.Tables, o.Table.Name)
	}
	for i, t := range cfg.Tables {
		o, err := s.newOutbox(&t.Outboxes()[0], &cfg.Tables[i])
		if err != nil {
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("tables[%d] (%s): %w", i, t.Table, err)}
		}
		if plain, err := s.newOutbox(new(t.Outbox(false)), o.Changes); err == nil {
			o.Plain = plain.Route
		}
		s.Tables = append(s.Tables, o)
	}
	s.bounded = s.bounds()
	return s, nil
}

// With returns a copy of s that connects as cfg says, which has the outboxes of s.Config. Both copies share those.
func (s *Source) With(cfg *config.Config) *Source {
	own := *s
	own.Config, own.Slot.Waits = cfg, cfg.Waits
	return &own
}

// SlotConfig returns how to connect to the slot. The tables are not set.
func SlotConfig(cfg *config.Config, log *slog.Logger) slot.Config {
	return slot.Config{
		URL: cfg.Postgres.URL, ReplicationURL: cfg.Postgres.ReplicationURL,
		Login: cfg.Login, ReplicationLogin: cfg.ReplicationLogin, Waits: cfg.Waits,
		Slot: cfg.Slot.Name, Publication: cfg.Slot.Publication,
		MaxRow: int(cfg.Publish.MaxRow), Failover: cfg.Slot.Failover, Logger: log,
	}
}

// newOutbox returns an outbox without its stream. t is nil unless c stands for a published table. For any other outbox with geometry: wal,
// it also adds the table of the features to s.FeatureTables.
func (s *Source) newOutbox(c *config.Outbox, t *config.Table) (*Outbox, error) {
	o := &Outbox{
		Config: c, Changes: t, Table: c.EventTable(), spec: SpecOf(s.Config, c),
		StreamName: c.Stream, UnreadableAggregate: event.AggregateKey(nil, c.Table, nil, nil),
	}
	o.TableQueueKey = parking.AggregateOf(o.UnreadableAggregate)
	mapping, _ := json.Marshal(o.Table) //nolint:errchkjson // plain data
	o.Mapping = fmt.Sprintf("%08x", crc32.ChecksumIEEE(mapping))
	if t != nil {
		o.Binding = changes.Binding(o.Table)
	}
	if c.Kind == "feature" {
		s.addFeatures(o, c)
	}
	var err error
	o.Route, err = router.New(router.Config{
		Source: s.Config.Source.Name, Table: o.Table, Subject: c.Subject, H3Resolution: c.H3Resolution, Format: c.Format,
		Tiles: tilesOf(c), TileBuffer: c.Tiles.Buffer,
	})
	return o, err
}

// bodyOverhead is the space, in bytes, that a feature's message needs for headers and the rest of the body, without its tiles.
const bodyOverhead = 16 << 10

// addFeatures sets the fields of an outbox of kind feature. With geometry: none it sets only Places. A published table gets no FeatureTable,
// because its changes carry their own geometry.
func (s *Source) addFeatures(o *Outbox, c *config.Outbox) {
	o.Places = &lookup.Table{
		Table: c.Feature.Table, ID: c.Feature.ID, Version: c.Feature.Version, Geom: c.Feature.Geometry, AssumeSRID: c.Feature.AssumeSRID,
		Properties: c.Feature.Properties,
	}
	if c.H3Point == "centroid" {
		o.Places.Point = geometry.Centroid
	}
	if c.Geometry == "none" {
		return
	}
	o.Features = o.Places
	o.BodyOverhead = bodyOverhead + tilesOf(c).MaxBytes()
	if c.Geometry == "wal" && o.Changes == nil {
		o.FeatureTable = s.addFeatureTable(o.Features)
	}
}

// Polls reports whether rows are read from their tables and not from a slot.
func (s *Source) Polls() bool { return s.Config.Polls() }

// Outbox returns the outbox or published table of that name, or nil.
func (s *Source) Outbox(table string) *Outbox {
	for _, o := range s.Outboxes {
		if o.Table.Name == table {
			return o
		}
	}
	for _, o := range s.Tables {
		if o.Changes.Table == table {
			return o
		}
	}
	return nil
}

// NATSConfig returns how to connect to NATS.
// Each call reads the secrets again, and the result has this method as Current, so that a reconnect uses rotated credentials.
func (s *Source) NATSConfig() publish.Config {
	n, err := s.Config.CurrentNATS()
	if err != nil {
		s.Log.Warn("secret not read again; using the previous one", "error", err)
	}
	streams := make([]string, len(s.Config.Streams))
	for i, st := range s.Config.Streams {
		streams[i] = st.Name
	}
	return publish.Config{
		Name: "tidegate " + s.Config.Source.Name, URL: n.URL, Context: n.Context,
		CredsFile: n.CredsFile, NKeyFile: n.NKeyFile, User: n.User, Password: n.Password, Token: n.Token,
		TLS: publish.TLS(n.TLS), InboxPrefix: n.InboxPrefix, Domain: n.JetStreamDomain, Current: s.NATSConfig,
		Patience: s.Config.Waits.Answer, Dial: s.Config.DialNATS,
		Streams: streams, Planned: s.planned(), Bounds: s.bounded,
		CheckpointsMaxBytes: n.CheckpointsMaxBytes, ParkedMaxBytes: s.Config.Park.MaxBytes,
	}
}

// planned returns the streams and buckets of the source, for publish.Config.Planned. A stream that gets no events is never created.
func (s *Source) planned() (all []publish.StreamConfig) {
	c, routed := s.Config, s.Config.Routed()
	for _, st := range c.Streams {
		wanted := StreamConfig(st, 0)
		isUsed := len(c.NamedSubjects(st.Name)) > 0 || slices.ContainsFunc(routed, func(o config.Outbox) bool { return o.Stream == st.Name })
		wanted.Create = wanted.Create && isUsed
		all = append(all, wanted)
	}
	if !c.Polls() {
		all = append(all, publish.StreamConfig{Name: "KV_" + publish.Bucket, Create: true, Replicas: s.Replicas(), MaxBytes: c.NATS.CheckpointsMaxBytes})
	}
	return append(all, publish.StreamConfig{Name: publish.ParkedStream, Create: true, Replicas: s.Replicas(), MaxBytes: c.Park.MaxBytes})
}

// DialNATS connects to NATS. The caller closes the connection.
// A caller without Hooks.Refused would see only timeouts if its user may not read replies. It gets a *publish.RefusedError instead.
func (s *Source) DialNATS(ctx context.Context, h publish.Hooks) (*publish.Conn, error) {
	if h.Refused != nil {
		return s.dial(ctx, h, nil)
	}
	return s.dialAndCheck(ctx, h, nil, natsuser.InboxAdvice(s.Config.NATS.InboxPrefix))
}

// DialFencedNATS is DialNATS for a bridge, with a publish.Config.Fence. It always fails if the user may not read replies.
func (s *Source) DialFencedNATS(ctx context.Context, h publish.Hooks, fence func() error) (*publish.Conn, error) {
	return s.dialAndCheck(ctx, h, fence, natsuser.BridgeIsRefused)
}

// CountAnswers lets WhileAnswered see the answers of NATS. conn must have no lasting subscription, whose messages would hide a silence.
func (s *Source) CountAnswers(conn *publish.Conn) {
	received := &conn.NATS().InMsgs // Stats takes a lock, which a write to a silent server holds
	s.Config.Waits.Count(func() uint64 { return atomic.LoadUint64(received) })
}

// TryNATS makes one attempt to connect with the present credentials. Its failure does not count as a refused login of this process.
func (s *Source) TryNATS(ctx context.Context) (*publish.Conn, error) {
	return s.connect(ctx, s.NATSConfig(), publish.Hooks{})
}

// dialAndCheck connects, and returns a *publish.RefusedError with the advice fix if the user may not read replies.
func (s *Source) dialAndCheck(ctx context.Context, h publish.Hooks, fence func() error, fix string) (*publish.Conn, error) {
	conn, err := s.dial(ctx, h, fence)
	if err != nil {
		return nil, err
	}

	if err := natsuser.CheckInbox(ctx, conn.NATS()); err != nil {
		conn.Close()
		return nil, &publish.RefusedError{Doing: "use NATS", Err: err, Fix: fix}
	}
	return conn, nil
}

// dial connects. fence may be nil. A refused login is retried only if a credential comes from a file, which may have changed meanwhile.
func (s *Source) dial(ctx context.Context, h publish.Hooks, fence func() error) (conn *publish.Conn, err error) {
	n := s.Config.NATS
	inFiles := n.CredsFile != "" || n.NKeyFile != "" || slices.ContainsFunc([]string{"nats.url", "nats.password", "nats.token"}, s.Config.InFile)
	err = login.Retry(ctx, func(err error) bool {
		_, reason := publish.Classify(err)
		return inFiles && reason == publish.ReasonPermission
	}, func() error {
		c := s.NATSConfig()
		c.Fence = fence
		conn, err = s.connect(ctx, c, s.recordingLogins(h))
		return err
	})
	s.Config.NATSLogin(err)
	return conn, err
}

// recordingLogins returns hooks that also pass the result of each reconnect to the configuration.
func (s *Source) recordingLogins(h publish.Hooks) publish.Hooks {
	lost, back := h.Disconnected, h.Reconnected
	h.Disconnected = func(err error) {
		if err != nil {
			s.Config.NATSLogin(err)
		}
		if lost != nil {
			lost(err)
		}
	}
	h.Reconnected = func() {
		s.Config.NATSLogin(nil)
		if back != nil {
			back()
		}
	}
	return h
}

// connect is publish.Connect, but returns at once when ctx is cancelled: the client cannot be interrupted while it waits for a silent
// server, or for a pipe with credentials. At a deadline it waits for the client, whose error names the server.
func (s *Source) connect(ctx context.Context, c publish.Config, h publish.Hooks) (*publish.Conn, error) {
	type result struct {
		conn *publish.Conn
		err  error
	}
	done, abandoned := make(chan result), make(chan struct{})
	go func() {
		conn, err := publish.Connect(ctx, c, s.Log, h)
		select {
		case done <- result{conn, err}:
		case <-abandoned:
			if err == nil {
				conn.Close()
			}
		}
	}()
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			close(abandoned)
			return nil, ctx.Err()
		}
		r = <-done
	}
	return r.conn, r.err
}

// ProbedStreams returns the streams that show whether JetStream works for the source. The bridge and operators may ask for each.
func (s *Source) ProbedStreams() (names []string) {
	for _, stream := range s.Config.Streams {
		names = append(names, stream.Name)
	}
	return append(names, publish.ParkedStream)
}

// StreamConfig converts the configuration of a stream for package publish. formerAge is the max_age that was recorded for the stream, or 0.
// It applies unless the configuration has its own, so that a stream which is created again keeps its limit.
func StreamConfig(s config.Stream, formerAge time.Duration) publish.StreamConfig {
	c := publish.StreamConfig{
		Name: s.Name, Create: s.Create, Replicas: s.Replicas, MaxAge: s.MaxAge, MaxBytes: s.MaxBytes,
		DuplicateWindow: s.DuplicateWindow, Storage: jetstream.FileStorage, NoBatches: !s.Batches,
	}
	if !s.HasMaxAge() && formerAge > 0 {
		c.MaxAge = formerAge
		c.DuplicateWindow = min(c.DuplicateWindow, formerAge) // NATS refuses a longer one
	}
	return c
}

// Replicas returns the number of replicas for the buckets of checkpoints and parked rows: the highest of all configured streams. It is 0, so
// that the number is chosen, if a stream without a configured number may get more.
func (s *Source) Replicas() int {
	n, anyIsChosen := 1, false
	for _, st := range s.Config.Streams {
		n = max(n, st.Replicas)
		anyIsChosen = anyIsChosen || st.Replicas == 0
	}
	if anyIsChosen && n < natstier.SafeReplicas {
		return 0
	}
	return n
}

func tilesOf(c *config.Outbox) router.Tiles {
	return router.Tiles{Zooms: c.Tiles.Zooms, Max: c.Tiles.Max}
}
