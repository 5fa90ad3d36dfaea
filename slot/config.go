// Package slot handles the PostgreSQL side of a stream. It checks or creates the publication and the
// logical replication slot, holds the replication connection, and controls which LSN is confirmed.
//
// The order of a session is Inspect, Server.Check, Connect, Start, Run, Finish. This package publishes
// nothing. The caller reports what is durable with Confirm, and no later LSN is ever confirmed to the server.
//
// Begin with [Connect] and [Handler]. The package's first Example prints the inserts into a table. The example JetStream goes the whole way:
// it reads a row, routes it, stores it, and then confirms its LSN. To publish an outbox in production, use
// [github.com/tidegate-cdc/tidegate/bridge].
//
// No name of this package is promised to stay from one release to the next.
package slot

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/rawio"
)

// Defaults for zero fields of Config, and the longest time that connecting may take.
const (
	DefaultMaxRow        = 16 << 20
	DefaultCreateTimeout = time.Minute
	connectTimeout       = 10 * time.Second
)

// Plugin is the only output plugin that this package can decode.
const Plugin = "pgoutput"

// maxName is the length in bytes to which PostgreSQL truncates identifiers and application names.
const maxName = 63

// Config describes a slot and how to reach its server. This package never changes it.
type Config struct {
	// URL is the connection string for SQL. PG* environment variables and the service file supply what it omits.
	URL string
	// ReplicationURL is the connection string for replication; empty means URL. It must lead to the
	// same server, without a pooler.
	ReplicationURL string
	// Login, unless nil, is called for each new SQL connection with URL or ReplicationURL. It calls connect, once or until that succeeds,
	// with a connection string that holds the current credentials.
	Login func(ctx context.Context, url string, connect func(url string) error) error
	// ReplicationLogin is Login for a replication connection.
	ReplicationLogin func(ctx context.Context, url string, connect func(url string) error) error
	// Waits applies to each connection.
	Waits pgsession.Waits

	Slot        string
	Publication string
	// Tables are the published tables, each "schema.table" as PostgreSQL stores the names, without quotes.
	Tables []string
	// Features names a second publication, with every change of FeatureTables; "" means none. See EnsureFeatures.
	Features      string
	FeatureTables []string
	// FeatureColumns lists the columns that are read from each feature table.
	FeatureColumns map[string][]string
	// Changes names a third publication, which this package does not check; "" means none.
	Changes string
	// From, unless 0, is an LSN before which no commit is sent, even if a restart of the server has set the slot back.
	From decoder.LSN

	// MaxRow is the longest pgoutput message that is decoded, in bytes. A longer row becomes a
	// *TooLargeError. A bytea value counts as its hexadecimal text.
	MaxRow int
	// CreateTimeout limits how long CreateSlot waits for open transactions.
	CreateTimeout time.Duration
	// CreateWaits is called every second with the transactions that CreateSlot waits for, oldest first. It may be nil.
	CreateWaits func([]Blocker)
	// Failover is "auto", "on" or "off". Unless it is "off", PostgreSQL 17 and later create the slot with FAILOVER.
	Failover string

	// Logger may be nil.
	Logger *slog.Logger
}

// AppName returns the application_name of the slot's replication connections, truncated as PostgreSQL truncates it.
func AppName(slot string) string { return cutName("tidegate_" + slot) }

func cutName(s string) string {
	if len(s) > maxName {
		return s[:maxName]
	}
	return s
}

func (c Config) maxRow() int {
	if c.MaxRow <= 0 {
		return DefaultMaxRow
	}
	return c.MaxRow
}

func (c Config) createTimeout() time.Duration {
	if c.CreateTimeout <= 0 {
		return DefaultCreateTimeout
	}
	return c.CreateTimeout
}

func (c Config) logger() *slog.Logger {
	log := c.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return log.With(slog.String("slot", c.Slot))
}

// validate returns an error if the slot name is invalid or the publication name is empty.
func (c Config) validate() error {
	if err := ValidName(c.Slot); err != nil {
		return err
	}
	if c.Publication == "" {
		return &RefusedError{Check: "publication name", Seen: "it is empty", Fix: "set slot.publication"}
	}
	return nil
}

// ValidName returns a *RefusedError unless name is valid for a replication slot: 1 to 63 of the characters a-z, 0-9 and _.
func ValidName(name string) error {
	onlyAllowed := strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
	if name != "" && len(name) <= maxName && onlyAllowed {
		return nil
	}
	return &RefusedError{
		Check: "slot name", Seen: fmt.Sprintf("%q", name),
		Fix: "use 1 to 63 of the characters a-z, 0-9 and _ in slot.name",
	}
}

func (c Config) login(ctx context.Context, url string, connect func(url string) error) error {
	if c.Login == nil {
		return connect(url)
	}
	return c.Login(ctx, url, connect)
}

// logInWithRoom is login, repeated while Waits lets it wait for a free connection. kind tells the logins of one URL apart.
func (c Config) logInWithRoom(ctx context.Context, kind, url string, connect func(url string) error) error {
	return c.Waits.Crowding.WaitForRoom(ctx, kind+url, func() error { return c.login(ctx, url, connect) })
}

// waitsAt returns Waits for a connection to url, which is the configured one. Its probes get the current credentials, and do not wait for room.
func (c Config) waitsAt(url string) pgsession.Waits {
	waits := c.Waits
	if waits.Silence != nil {
		waits.Silence = new(*waits.Silence)
		waits.Silence.Log = c.logger()
		waits.Silence.Login = func(ctx context.Context, connect func(url string) error) error { return c.login(ctx, url, connect) }
	}
	return waits
}

// sqlConfig returns the configuration of an ordinary connection with the application_name app.
func (c Config) sqlConfig(app string) (*pgx.ConnConfig, error) {
	pc, err := pgx.ParseConfig(c.URL)
	if err != nil {
		return nil, &RefusedError{Check: "postgres.url", Seen: err.Error(), Fix: "see docs/configuration.md, postgres.url", Err: err}
	}
	prepare(&pc.Config, app)
	delete(pc.RuntimeParams, "replication") // Watch uses ReplicationURL
	return pc, nil
}

// replicationConfig returns the configuration of a replication connection to the slot's database.
func (c Config) replicationConfig() (*pgconn.Config, error) {
	url, key := c.ReplicationURL, "postgres.replication_url"
	if url == "" {
		url, key = c.URL, "postgres.url"
	}
	pc, err := pgconn.ParseConfig(url)
	if err != nil {
		return nil, &RefusedError{Check: key, Seen: err.Error(), Fix: "see docs/configuration.md, " + key, Err: err}
	}
	prepare(pc, AppName(c.Slot))
	pc.RuntimeParams["replication"] = "database"
	return pc, nil
}

// prepare applies SetUp, the dialer and the connect timeout. If there are several hosts, it accepts only a primary by default.
func prepare(pc *pgconn.Config, app string) {
	SetUp(pc, app)
	pc.DialFunc = dial
	pc.ConnectTimeout = min(pc.ConnectTimeout, connectTimeout)
	for _, f := range pc.Fallbacks {
		if (f.Host != pc.Host || f.Port != pc.Port) && pc.ValidateConnect == nil {
			pc.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsPrimary
		}
	}
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := Dialer().DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return rawio.Wrap(conn), nil
}

// Dialer returns the dialer for connections to PostgreSQL. Its keepalives detect a vanished peer before a query's
// own timeout does, except while sent data is unacknowledged. A proxy in between answers the keepalives itself.
func Dialer() *net.Dialer {
	return &net.Dialer{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}}
}
