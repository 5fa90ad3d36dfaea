package slot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/rowlimit"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// Server is what Inspect has read about a server and the slot on it.
type Server struct {
	// SystemID is "" if the role may not read it.
	SystemID string
	// Timeline is 0 if the role may not read it.
	Timeline    uint32
	Database    string
	DatabaseOID uint32
	// Version is server_version_num, such as 150018.
	Version          int
	WALLevel         string
	SynchronousNames string
	Standby          bool
	// Slot is nil if the slot does not exist.
	Slot *State
}

// State is the slot's row in pg_replication_slots. LSNs that are NULL there are 0.
type State struct {
	Type, Plugin, Database string
	Temporary, TwoPhase    bool
	// DatabaseOID is that of Database. It is 0 for a physical slot.
	DatabaseOID uint32
	// ActivePID is 0 if no session holds the slot.
	ActivePID          int
	Confirmed, Restart decoder.LSN
	WALStatus          string
	// Invalidation says why the slot is unusable, from PostgreSQL 16 on. It is "" while the slot is usable.
	Invalidation string
}

// Lost reports whether the server has removed WAL or catalog rows that the slot needs. This is permanent.
func (s *State) Lost() bool { return s.WALStatus == "lost" || s.Invalidation != "" }

// ConnectSQL opens an ordinary connection to the slot's database, with the application_name
// "tidegate_<slot>_<purpose>". It works through poolers: behind one, it uses no prepared statements.
func ConnectSQL(ctx context.Context, c Config, purpose string) (conn *pgx.Conn, err error) {
	err = c.logInWithRoom(ctx, "", c.URL, func(url string) error {
		conn, err = dialSQL(ctx, c, url, purpose)
		return err
	})
	return conn, err
}

// dialSQL connects to url, which is c.URL with the current credentials.
func dialSQL(ctx context.Context, c Config, url, purpose string) (*pgx.Conn, error) {
	configured := c.URL
	c.URL = url
	pc, err := c.sqlConfig(cutName("tidegate_" + c.Slot + "_" + purpose))
	if err != nil {
		return nil, err
	}
	pc.DefaultQueryExecMode = pgx.QueryExecModeExec
	rowlimit.Prepare(&pc.Config)

	conn, err := c.waitsAt(configured).OpenSQL(ctx, pc)
	if err != nil {
		return nil, fmt.Errorf(pinned.OpenSQL+"%w", classify(pgsession.Decisive(err), c))
	}
	return conn, nil
}

// Inspect reads what Check needs. Any role may call it.
func Inspect(ctx context.Context, conn *pgx.Conn, c Config) (*Server, error) {
	s := &Server{}
	if err := s.read(ctx, conn); err != nil {
		return nil, fmt.Errorf("inspect server: %w", classify(err, c))
	}
	slot, err := readSlot(ctx, conn, c.Slot)
	if err != nil {
		return nil, fmt.Errorf("inspect slot %s: %w", c.Slot, classify(err, c))
	}
	s.Slot = slot
	return s, nil
}

// read fills all fields but Slot. SystemID and Timeline have a query of their own, which is skipped if the role lacks the privilege.
func (s *Server) read(ctx context.Context, conn *pgx.Conn) error {
	const query = `
		SELECT d.datname, d.oid, current_setting('server_version_num')::int, current_setting('wal_level'),
		       current_setting('synchronous_standby_names'), pg_is_in_recovery(),
		       has_function_privilege('pg_control_system()', 'execute')
		       AND has_function_privilege('pg_control_checkpoint()', 'execute')
		FROM pg_database d WHERE d.datname = current_database()`
	var control bool
	err := conn.QueryRow(ctx, query).Scan(&s.Database, &s.DatabaseOID, &s.Version, &s.WALLevel,
		&s.SynchronousNames, &s.Standby, &control)
	if err != nil || !control {
		return err
	}
	const identity = `SELECT s.system_identifier::text, c.timeline_id FROM pg_control_system() s, pg_control_checkpoint() c`
	return conn.QueryRow(ctx, identity).Scan(&s.SystemID, &s.Timeline)
}

// readSlot returns the slot's row, or nil if there is none.
func readSlot(ctx context.Context, conn *pgx.Conn, name string) (*State, error) {
	var text string
	err := conn.QueryRow(ctx, `SELECT to_jsonb(s)::text FROM pg_replication_slots s WHERE slot_name = $1`, name).Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var row pgcatalog.SlotRow
	if err := json.Unmarshal([]byte(text), &row); err != nil {
		return nil, err
	}

	s := &State{
		Type: row.Type, Plugin: row.Plugin, Database: row.Database, Temporary: row.Temporary, TwoPhase: row.TwoPhase, ActivePID: row.PID,
		WALStatus: row.WALStatus, Invalidation: row.Invalidation(),
	}
	oid, _ := strconv.ParseUint(row.DatabaseOID, 10, 32)
	s.DatabaseOID = uint32(oid)
	s.Confirmed, s.Restart, err = row.Positions()
	return s, err
}

// held describes a slot that our own walsender holds.
type held struct {
	walsender Walsender
	// confirmed is the slot's confirmed_flush_lsn, and end is the end of the server's WAL.
	confirmed, end decoder.LSN
}

// readHeld reads the confirmed_flush_lsn of a slot that our own walsender holds, and the server's WAL end. If pid does
// not hold the slot on this server, the error is a *RefusedError, because the two connections then lead to different servers.
// If conn is nil, it opens a connection of its own.
func readHeld(ctx context.Context, c Config, conn *pgx.Conn, pid int) (h held, err error) {
	if conn == nil {
		if conn, err = ConnectSQL(ctx, c, "position"); err != nil {
			return h, err
		}
		defer pgsession.Close(conn)
	}

	const query = `SELECT coalesce(confirmed_flush_lsn, '0/0')::text, pg_current_wal_flush_lsn()::text,
		coalesce((SELECT ` + slotlock.BackendStart + ` FROM pg_stat_activity a WHERE a.pid = s.active_pid), 0)
		FROM pg_replication_slots s WHERE slot_name = $1 AND active_pid = $2`
	var confirmed, end string
	err = conn.QueryRow(ctx, query, c.Slot, int32(pid)).Scan(&confirmed, &end, &h.walsender.Since)
	if errors.Is(err, pgx.ErrNoRows) {
		return h, &RefusedError{
			Check: "postgres.replication_url",
			Seen:  fmt.Sprintf("on the server in postgres.url, slot %s is not in use by walsender %d", c.Slot, pid),
			Err:   ErrNotHeld,
			Fix:   "point postgres.url and postgres.replication_url to the same server and database",
		}
	}
	if err != nil {
		return h, classify(err, c)
	}

	h.walsender.PID = pid
	if h.confirmed, err = decoder.ParseLSN(confirmed); err != nil {
		return h, err
	}
	h.end, err = decoder.ParseLSN(end)
	return h, err
}
