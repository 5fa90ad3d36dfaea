package slotmonitor

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/slot"
)

// View is the state of a server at one look. Any role may read it. What the role may not see of other sessions is empty.
type View struct {
	// At is the time of the look, by the server's clock.
	At time.Time
	// Started is when the server started. Unlike its system identifier, that tells it from its copies.
	Started time.Time
	// Version is server_version_num.
	Version int
	// ReadOnly means that the server is a standby, or that the connection is read-only.
	ReadOnly bool
	Standby  bool
	WAL      decoder.LSN
	// Keep is the bytes of WAL that max_slot_wal_keep_size allows, or +Inf without a limit.
	Keep Number
	// ListsFiles means that the role may list the files of a slot.
	ListsFiles bool
	// Archiver is nil unless PostgreSQL has counted its last attempt as failed.
	Archiver *Archiver
	// Archiving is nil on a standby, if archiving is off, and if the server does not show it.
	Archiving *Archiving

	// SynchronousStandbys is synchronous_standby_names.
	SynchronousStandbys string
	// WaitedSlots is synchronized_standby_slots, which exists from PostgreSQL 17 on.
	WaitedSlots []string
	Slots       []Slot
	// Open lists the open transactions that have written, the oldest first.
	Open []Open
	// Waiting lists the commits that wait for a synchronous standby, if the role may see them.
	Waiting []Committer
}

// Slot is a row of pg_replication_slots. An LSN that is NULL there is 0.
type Slot struct {
	Name, Type, Plugin, Database string
	Temporary, Failover          bool
	Confirmed, Restart           decoder.LSN
	Safe                         Number
	WALStatus, Invalid           string
	// InactiveSince is zero while the slot is active, and before PostgreSQL 17.
	InactiveSince time.Time
	// CatalogXmin is a transaction before which all are confirmed. It is empty if the server reports none.
	CatalogXmin string

	// Holder is nil if the slot is not active.
	Holder *Holder
	// SenderWaitType and SenderWait are what the walsender waits for. They are "" if it is working, or if the role may not see
	// it.
	SenderWaitType, SenderWait string
	// SenderSeen means that the role may see what the walsender waits for.
	SenderSeen bool
	// Spilled is spill_bytes, which exists from PostgreSQL 14 on.
	Spilled Number
}

// Lost reports whether the server has removed WAL that the slot needs, or has invalidated the slot. Such a slot never recovers.
func (s *Slot) Lost() bool { return s.WALStatus == "lost" || s.Invalid != "" }

// Open is an open transaction that has written. The WAL from its start on is kept for every logical slot.
type Open struct {
	slot.Blocker
	// Since is its start, or when it was first seen if the role may not see that.
	Since time.Time
}

// Committer is a session whose commit waits for a synchronous standby.
type Committer struct {
	PID   int       `json:"pid"`
	Since time.Time `json:"since"`
}

const viewSQL = `
SELECT jsonb_build_object(
	'at', clock_timestamp(),
	'started', pg_postmaster_start_time(),
	'version', current_setting('server_version_num')::int,
	'read_only', pg_is_in_recovery() OR current_setting('transaction_read_only')::bool,
	'in_recovery', pg_is_in_recovery(),
	'wal', CASE WHEN pg_is_in_recovery() THEN coalesce(pg_last_wal_replay_lsn(), '0/0') ELSE pg_current_wal_lsn() END,
	'keep', (SELECT setting::bigint FROM pg_settings WHERE name = 'max_slot_wal_keep_size'),
	'wal_keep', (SELECT setting::bigint FROM pg_settings WHERE name = 'wal_keep_size'),
	'lists_files', has_function_privilege(to_regprocedure('pg_catalog.pg_ls_replslotdir(text)'), 'EXECUTE'),
	'archives', current_setting('archive_mode') <> 'off' AND has_table_privilege('pg_catalog.pg_stat_archiver', 'SELECT'),
	'standbys', current_setting('synchronous_standby_names'),
	'waited', coalesce(current_setting('synchronized_standby_slots', true), ''),
	'slots', coalesce((SELECT jsonb_agg(to_jsonb(s) || jsonb_build_object(
			'application', a.application_name, 'address', host(a.client_addr), 'seen', a.backend_start IS NOT NULL,
			'wait_type', a.wait_event_type, 'wait', a.wait_event))
		FROM pg_replication_slots s LEFT JOIN pg_stat_activity a ON a.pid = s.active_pid), '[]'),
	'committers', coalesce((SELECT jsonb_agg(jsonb_build_object('pid', pid, 'since', coalesce(state_change, now())))
		FROM pg_stat_activity WHERE wait_event = 'SyncRep'), '[]'))::text`

type viewRow struct {
	At       time.Time `json:"at"`
	Started  time.Time `json:"started"`
	Version  int       `json:"version"`
	ReadOnly bool      `json:"read_only"`
	WAL      string    `json:"wal"`
	// Keep is in MiB, or -1 without a limit.
	Keep int64 `json:"keep"`
	// WALKeep is in MiB.
	WALKeep  int64            `json:"wal_keep"`
	Standbys string           `json:"standbys"`
	Waited   string           `json:"waited"`
	Slots    []slotWithSender `json:"slots"`
	Waiting  []Committer      `json:"committers"`
	// ListsFiles is null before PostgreSQL 15.
	ListsFiles bool `json:"lists_files"`
	Archives   bool `json:"archives"`
	InRecovery bool `json:"in_recovery"`
}

// slotWithSender is a slot, and what pg_stat_activity shows of the session that holds it.
type slotWithSender struct {
	pgcatalog.SlotRow
	Application string `json:"application"`
	Address     string `json:"address"`
	Seen        bool   `json:"seen"`
	WaitType    string `json:"wait_type"`
	Wait        string `json:"wait"`
}

// ReadView reads a View.
func ReadView(ctx context.Context, conn *pgx.Conn) (*View, error) {
	var text string
	if err := conn.QueryRow(ctx, viewSQL).Scan(&text); err != nil {
		return nil, fmt.Errorf("read replication slots: %w", err)
	}
	var row viewRow
	if err := json.Unmarshal([]byte(text), &row); err != nil {
		return nil, fmt.Errorf("read replication slots: %w", err)
	}
	v, err := row.view()
	if err != nil {
		return nil, fmt.Errorf("read replication slots: %w", err)
	}
	v.Standby = pgsession.Standby(conn.PgConn())

	if row.Archives {
		if v.Archiver, err = readArchiver(ctx, conn, v.WAL); err != nil {
			return nil, err
		}
	}
	if row.Archives && !row.InRecovery {
		if v.Archiving, err = readArchiving(ctx, conn, v); err != nil {
			return nil, err
		}
	}
	if err := v.readSpilled(ctx, conn); err != nil {
		return nil, err
	}
	blockers, err := slot.Blockers(ctx, conn, conn.PgConn().PID())
	for _, b := range blockers {
		v.Open = append(v.Open, Open{b, v.At.Add(-b.Age)})
	}
	return v, err
}

func (r *viewRow) view() (*View, error) {
	v := &View{
		At: r.At, Started: r.Started, Version: r.Version, ReadOnly: r.ReadOnly, Keep: Unlimited(), SynchronousStandbys: r.Standbys,
		WaitedSlots: names(r.Waited), Waiting: r.Waiting, ListsFiles: r.ListsFiles,
	}
	if r.Keep >= 0 {
		v.Keep = Number(max(r.Keep, r.WALKeep) << 20)
	}
	var err error
	if v.WAL, err = decoder.ParseLSN(r.WAL); err != nil {
		return nil, err
	}
	for i := range r.Slots {
		s, err := r.Slots[i].slot()
		if err != nil {
			return nil, err
		}
		v.Slots = append(v.Slots, s)
	}
	return v, nil
}

func (s *slotWithSender) slot() (Slot, error) {
	state := Slot{
		Name: s.Name, Type: s.Type, Plugin: s.Plugin, Database: s.Database, Temporary: s.Temporary, Failover: s.Failover,
		WALStatus: s.WALStatus, Invalid: s.Invalidation(), Safe: Unlimited(), CatalogXmin: s.CatalogXmin, Spilled: Unknown(),
		SenderWaitType: s.WaitType, SenderWait: s.Wait, SenderSeen: s.Seen,
	}
	if s.PID != 0 {
		state.Holder = &Holder{PID: s.PID, Application: s.Application, Address: s.Address}
	}
	if s.Safe != nil {
		state.Safe = Number(*s.Safe)
	}
	if s.InactiveSince != nil && state.Holder == nil {
		state.InactiveSince = *s.InactiveSince
	}
	var err error
	state.Confirmed, state.Restart, err = s.Positions()
	return state, err
}

// readSpilled reads how much decoding has written to disk, from PostgreSQL 14 on.
func (v *View) readSpilled(ctx context.Context, conn *pgx.Conn) error {
	if v.Version < 140000 {
		return nil
	}
	rows, err := conn.Query(ctx, "SELECT slot_name, spill_bytes::float8 FROM pg_stat_replication_slots")
	if err != nil {
		return fmt.Errorf("read slot statistics: %w", err)
	}
	var (
		name  string
		bytes float64
	)
	_, err = pgx.ForEachRow(rows, []any{&name, &bytes}, func() error {
		for i := range v.Slots {
			if v.Slots[i].Name == name {
				v.Slots[i].Spilled = Number(bytes)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read slot statistics: %w", err)
	}
	return nil
}

// Slot returns the slot with a name; nil if there is none.
func (v *View) Slot(name string) *Slot {
	if i := slices.IndexFunc(v.Slots, func(s Slot) bool { return s.Name == name }); i >= 0 {
		return &v.Slots[i]
	}
	return nil
}

// Retained returns how many bytes of WAL the slot retains.
func (v *View) Retained(s *Slot) Number { return v.behind(s.Restart) }

// Unconfirmed returns how many bytes of WAL the slot's reader has not confirmed.
func (v *View) Unconfirmed(s *Slot) Number { return v.behind(s.Confirmed) }

func (v *View) behind(lsn decoder.LSN) Number {
	if lsn == 0 {
		return Unknown()
	}
	return Number(math.Max(0, float64(v.WAL)-float64(lsn)))
}
