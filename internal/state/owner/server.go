// Package owner keeps a second environment from taking over a source. A copy of a database has the identity of its original, so the
// publishing bridge records which running server it reads, and keeps that record fresh. Sources that share a database but not NATS find
// each other in PostgreSQL.
//
// Only an owner that is publishing can be found. So a copy is missed while the owner is stopped or cannot reach its database, while a full
// bucket keeps a poller from renewing its claim, and if the copy's clock is more than maxClockSkew ahead. A second poller is missed while
// every batch of the owner waits, and the owner has no connection left to answer it. Commands that use only NATS check nothing.
package owner

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Server is a database on a running PostgreSQL server. After a restart it is another one.
type Server struct {
	Started time.Time `json:"started"`
	OID     uint32    `json:"oid"`
	// Timeline is set only for a source with a slot.
	Timeline uint32 `json:"timeline,omitempty"`
	// Stopped is set in a claim whose bridge has stopped cleanly.
	Stopped bool `json:"stopped,omitempty"`

	Database string `json:"database"`
	// Address is where the bridge has reached the server.
	Address string `json:"address"`
	// Bridge is the host name of the bridge.
	Bridge string `json:"bridge"`
	// Mappings lists a digest of each outbox's mapping, so that a standby can tell its own mistake from a fault that the bridge shares.
	Mappings string `json:"mappings,omitempty"`
}

// Read returns the server of a connection, without its timeline.
func Read(ctx context.Context, sql *pgx.Conn) (Server, error) {
	return readWith(ctx, sql, "NULL", nil)
}

// readWith is Read, and also scans an SQL expression with arguments into result, unless that is nil.
func readWith(ctx context.Context, sql *pgx.Conn, expression string, result any, args ...any) (s Server, err error) {
	query := "SELECT pg_postmaster_start_time(), oid, datname, " + expression + " FROM pg_database WHERE datname = current_database()"
	err = sql.QueryRow(ctx, query, args...).Scan(&s.Started, &s.OID, &s.Database, result)
	if err != nil {
		return s, fmt.Errorf("read when the server was started: %w", err)
	}
	s.Started = s.Started.UTC()
	s.Address = sql.PgConn().Conn().RemoteAddr().String()
	s.Bridge, _ = os.Hostname() // without it, a start waits as it does on another host
	return s, nil
}

// Succeeds reports whether a bridge at s is the one that has stopped cleanly at former, after a restart of the server. A copy of the
// database has another address, or its bridge another host.
func (s *Server) Succeeds(former *Server) bool {
	sameHost := s.Bridge != "" && s.Bridge == former.Bridge
	sameDatabase := s.Address == former.Address && s.OID == former.OID
	return former.Stopped && sameHost && sameDatabase
}

// Is reports whether both are the same database of the same running server.
func (s *Server) Is(o *Server) bool { return s.Started.Equal(o.Started) && s.OID == o.OID }

// ServerOf returns the server that a checkpoint names, and whether it names one. That of an earlier release does not, and cp may be nil.
// A name that cannot be read counts as another server than any that runs, as after a restart of PostgreSQL. It is returned as zero.
func ServerOf(cp *publish.Checkpoint) (s Server, named bool) {
	if cp == nil || cp.Server == nil {
		return Server{}, false
	}
	if json.Unmarshal(cp.Server, &s) != nil {
		return Server{}, true
	}
	return s, true
}

// Differs reports whether a checkpoint names another server than s.
func (s *Server) Differs(cp *publish.Checkpoint) bool {
	other, named := ServerOf(cp)
	return named && !other.Is(s)
}

func (s *Server) String() string {
	return fmt.Sprintf("database %q at %q (started %s, bridge on host %q)", s.Database, s.Address, s.Started.Format(time.RFC3339), s.Bridge)
}

// Encode returns the JSON for the checkpoint.
func (s *Server) Encode() json.RawMessage {
	data, _ := json.Marshal(s) //nolint:errchkjson // plain data
	return data
}
