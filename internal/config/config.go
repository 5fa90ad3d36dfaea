// Package config reads the configuration from flags, environment, file and defaults, records the origin of each value, and
// checks values and how they fit together. It reports every problem, not only the first.
//
// Config holds the values, Keys explains each of them, and Load reads them.
package config

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/router"
)

// Config is a whole configuration. If Load returned it without an error, it is complete, with defaults filled in, and
// consistent. Sizes are in bytes.
type Config struct {
	Source    Source    `key:"source"`
	Postgres  Postgres  `key:"postgres"`
	Slot      Slot      `key:"slot"`
	Streams   []Stream  `key:"streams"`
	Outboxes  []Outbox  `key:"outboxes"` // nil if only tables are given; empty for outboxes: []
	Tables    []Table   `key:"tables"`
	NATS      NATS      `key:"nats"`
	Publish   Publish   `key:"publish"`
	Poll      Poll      `key:"poll"`
	Park      Park      `key:"park"`
	Retention Retention `key:"retention"`
	Monitor   Monitor   `key:"monitor"`
	HTTP      HTTP      `key:"http"`
	Log       Log       `key:"log"`

	// Waits is chosen by the command. It is no key.
	Waits pgsession.Waits
	// DialNATS, unless nil, replaces TCP for the connections to NATS. Tests set it.
	DialNATS func(network, address string) (net.Conn, error)
	// IgnoresStalls is set by tests that run a bridge in their own process, where other tests can keep it from running for a second.
	IgnoresStalls bool

	credentials *credentials // nil unless Load has made the Config; copies share it
}

// With returns a copy of c with other waits.
func (c *Config) With(waits pgsession.Waits) *Config {
	own := *c
	own.Waits = waits
	return &own
}

// WhileAnswered is pgsession.Waits.WhileAnswered for the connections that are opened with the returned configuration.
func (c *Config) WhileAnswered(ctx context.Context, limit time.Duration) (context.Context, *Config, context.CancelFunc) {
	c = c.With(c.Waits.Listening())
	ctx, cancel := c.Waits.WhileAnswered(ctx, limit)
	return ctx, c, cancel
}

// Source is the database whose outboxes are published. If Name is not given, Load uses the name of the database.
type Source struct {
	Name string `key:"name"`
	Kind string `key:"kind"`
}

// Polls reports whether rows are read from their tables and not from a slot.
func (c *Config) Polls() bool { return c.Source.Kind == "poll" }

// Postgres is how to reach the database, in any form that pgx reads. With an empty URL, PG* variables and the service file
// apply.
type Postgres struct {
	URL            string `key:"url"`
	ReplicationURL string `key:"replication_url"`
	LookupURL      string `key:"lookup_url"`

	Password        string        `key:"password"`
	PasswordCommand []string      `key:"password_command"`
	PasswordTimeout time.Duration `key:"password_timeout"`
}

// Replication returns the URL for the replication connection.
func (p Postgres) Replication() string { return cmp.Or(p.ReplicationURL, p.URL) }

// Lookup returns the URL of the primary that geometry is read from if LookupURL is empty, or if its server cannot answer. In
// the second case it prefers ReplicationURL, because URL may lead through a pooler.
func (p Postgres) Lookup() string {
	if p.LookupURL == "" {
		return p.URL
	}
	return p.Replication()
}

// Slot is the replication slot and its publication.
type Slot struct {
	Name                string        `key:"name"`
	Publication         string        `key:"publication"`
	FeaturesPublication string        `key:"features_publication"`
	TablesPublication   string        `key:"tables_publication"`
	Create              bool          `key:"create"`
	Snapshot            string        `key:"snapshot"` // "", publish or skip
	Failover            string        `key:"failover"` // auto, on or off
	HeartbeatInterval   time.Duration `key:"heartbeat_interval"`
	VerifyInterval      time.Duration `key:"verify_interval"`
	OnLost              string        `key:"on_lost"`
}

// Stream is a JetStream stream that outboxes are published to.
type Stream struct {
	Name            string        `key:"name"`
	Create          bool          `key:"create"`
	Replicas        int           `key:"replicas"`  // 0: not given
	MaxAge          time.Duration `key:"max_age"`   // 0: no limit, or not given
	MaxBytes        int64         `key:"max_bytes"` // 0: not given
	DuplicateWindow time.Duration `key:"duplicate_window"`
	Batches         bool          `key:"batches"`
	Subjects        []string      `key:"subjects"` // empty: derived from the outboxes

	hasMaxAge bool
}

// HasMaxAge reports whether max_age is given, perhaps as 0. Otherwise the stream's present or former limit is accepted.
func (s Stream) HasMaxAge() bool { return s.hasMaxAge }

// Outbox is an outbox table and where its rows go. Feature, Geometry, the H3 fields and Tiles apply only to kind feature.
type Outbox struct {
	Table        string   `key:"table"` // schema.table
	Kind         string   `key:"kind"`  // event or feature
	Stream       string   `key:"stream"`
	Subject      string   `key:"subject"`
	Columns      Columns  `key:"columns"`
	OrderBy      []string `key:"order_by"`
	Due          string   `key:"due"` // the column with the time before which a row is not published
	TimeZone     string   `key:"time_zone"`
	Rows         string   `key:"rows"`
	Feature      Feature  `key:"feature"`
	Geometry     string   `key:"geometry"`
	H3Resolution int      `key:"h3_resolution"`
	H3Point      string   `key:"h3_point"`
	Tiles        Tiles    `key:"tiles"`

	Format    string                 `key:"format"` // tidegate or cloudevents
	Headers   map[string]event.Field `key:"headers"`
	Only      map[string][]string    `key:"only"`
	Published Published              `key:"published"`

	named, optional []string               // see event.Table
	fields          map[string]event.Field // the keys of Columns that are more than a name
	changes         bool                   // it stands for a Table
}

// Published is how a table says that a row is published. Column is "" if that is not configured.
type Published struct {
	Column  string   `key:"column"`
	Pending []string `key:"pending"`
	Done    string   `key:"done"`
	At      string   `key:"at"`
}

// EventKind returns Kind as the event package defines it.
func (o Outbox) EventKind() event.Kind {
	if o.Kind == "feature" {
		return event.KindFeature
	}
	return event.KindEvent
}

// EventTable returns the outbox in the form that the event package binds.
func (o Outbox) EventTable() *event.Table {
	if o.changes {
		return changes.EventTable(o.Table, o.Feature.Collection, o.EventKind())
	}
	var headers []event.HeaderField
	for _, name := range slices.Sorted(maps.Keys(o.Headers)) {
		headers = append(headers, event.HeaderField{Name: name, Field: o.Headers[name]})
	}
	return &event.Table{
		Name: o.Table, Kind: o.EventKind(), Columns: event.Columns(o.Columns), Named: o.named, Collection: o.Feature.Collection,
		Fields: o.fields, Headers: headers, Carried: router.Columns(o.Subject), Only: o.Only, Optional: o.optional, Sparse: o.isSparse(),
	}
}

// followsFeatures reports whether an outbox takes the geometry from the features' changes in the WAL.
func (c *Config) followsFeatures() bool {
	return slices.ContainsFunc(c.Outboxes, func(o Outbox) bool { return o.Kind == "feature" && o.Geometry == "wal" })
}

// Columns maps the parts of an event to column names; "" is not mapped. The zero value means that no columns were configured:
// they are then recognized by the names in the table. It can be converted to event.Columns.
type Columns struct {
	ID          string `key:"id"`
	EventType   string `key:"event_type"`
	CreatedAt   string `key:"created_at"`
	Traceparent string `key:"traceparent"`

	AggregateType string `key:"aggregate_type"`
	AggregateID   string `key:"aggregate_id"`
	Payload       string `key:"payload"`
	Version       string `key:"version"`
	Headers       string `key:"headers"`

	FeatureID          string `key:"feature_id"`
	FeatureVersion     string `key:"feature_version"`
	RoutingKey         string `key:"routing_key"`
	PreviousRoutingKey string `key:"previous_routing_key"`
	PreviousPlace      string `key:"previous_place"`
	SchemaVersion      string `key:"schema_version"`
}

// Feature is the PostGIS table that the rows of a feature outbox refer to.
type Feature struct {
	Table      string   `key:"table"` // schema.table
	Collection string   `key:"collection"`
	ID         []string `key:"id"` // columns of the key
	Version    string   `key:"version"`
	Geometry   string   `key:"geometry"`
	AssumeSRID int      `key:"assume_srid"`
	Properties []string `key:"properties"`
}

// Tiles are the map tiles that a feature's message lists.
type Tiles struct {
	Zooms []int `key:"zooms"` // ascending; empty: no tiles
	Max   int   `key:"max"`   // for each zoom
	// Buffer is the margin with which a renderer cuts tiles, in 4096ths of a tile. It is no part of Table.Routing, so that a change copies no table.
	Buffer int `key:"buffer" json:"-"`
}

// NATS is how to reach the servers. At most one way to log in is given.
type NATS struct {
	URL             string `key:"url"` // comma-separated
	Context         string `key:"context"`
	CredsFile       string `key:"creds_file"`
	NKeyFile        string `key:"nkey_file"`
	User            string `key:"user"`
	Password        string `key:"password"`
	Token           string `key:"token"`
	TLS             TLS    `key:"tls"`
	InboxPrefix     string `key:"inbox_prefix"`
	JetStreamDomain string `key:"jetstream_domain"`

	CheckpointsMaxBytes int64 `key:"checkpoints_max_bytes"` // 0: not given
}

// TLS names the files of a TLS connection to NATS. With First, the TLS handshake comes before the server's greeting.
type TLS struct {
	CA    string `key:"ca"`
	Cert  string `key:"cert"`
	Key   string `key:"key"`
	First bool   `key:"first"`
}

// Publish limits what is in flight.
type Publish struct {
	MaxInFlight      int           `key:"max_in_flight"`
	MaxInFlightBytes int64         `key:"max_in_flight_bytes"`
	AckTimeout       time.Duration `key:"ack_timeout"`
	MaxRow           int64         `key:"max_row"`
}

// Poll is how rows are read where there is no slot (source.kind: poll).
type Poll struct {
	Published string        `key:"published"` // mark or delete
	Batch     int           `key:"batch"`
	MinDelay  time.Duration `key:"min_delay"`
	MaxDelay  time.Duration `key:"max_delay"`
}

// Park limits how many rows are parked or wait behind parked ones.
type Park struct {
	MaxRows  int   `key:"max_rows"`
	MaxBytes int64 `key:"max_bytes"` // 0: not given
}

// Retention is the cleanup of outbox tables by tidegate maintain: how long published rows stay in their table, where 0 deletes none,
// and how many are deleted in one transaction.
type Retention struct {
	Keep  time.Duration `key:"keep"`
	Batch int           `key:"batch"`
}

// Monitor sets when the slot's state is a warning and when it is critical.
type Monitor struct {
	Interval time.Duration `key:"interval"`
	Warn     Warn          `key:"warn"`
	Critical Critical      `key:"critical"`
	WALLimit int64         `key:"wal_limit"` // 0: not given

	NotifyURL string `key:"notify_url"`
	PingURL   string `key:"ping_url"`
}

// Warn holds the thresholds of the first level. Used is a share from 0 to 1.
type Warn struct {
	Used float64       `key:"used"`
	ETA  time.Duration `key:"eta"`
	Age  time.Duration `key:"age"`
}

// Critical holds the thresholds of the second level. Used is a share from 0 to 1.
type Critical struct {
	Used     float64       `key:"used"`
	ETA      time.Duration `key:"eta"`
	Age      time.Duration `key:"age"`
	Inactive time.Duration `key:"inactive"`
}

// HTTP is the listener for metrics and probes.
type HTTP struct {
	Listen     string        `key:"listen"`
	ReadyGrace time.Duration `key:"ready_grace"`
}

// Log is what is logged, and in which format: auto is text on a terminal and JSON elsewhere.
type Log struct {
	Level  string `key:"level"`
	Format string `key:"format"`
}
