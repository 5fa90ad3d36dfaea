package pgcatalog

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// SlotRow is a row of pg_replication_slots, as to_jsonb writes it. A column that is NULL, or that the server's version lacks, stays zero.
type SlotRow struct {
	Name     string `json:"slot_name"`
	Type     string `json:"slot_type"`
	Plugin   string `json:"plugin"`
	Database string `json:"database"`
	// DatabaseOID is a number that PostgreSQL writes as a string. It is empty for a physical slot.
	DatabaseOID string `json:"datoid"`
	Temporary   bool   `json:"temporary"`
	TwoPhase    bool   `json:"two_phase"`
	Failover    bool   `json:"failover"`
	Synced      bool   `json:"synced"`

	Active        bool       `json:"active"`
	PID           int        `json:"active_pid"`
	InactiveSince *time.Time `json:"inactive_since"`

	Confirmed   string `json:"confirmed_flush_lsn"`
	Restart     string `json:"restart_lsn"`
	CatalogXmin string `json:"catalog_xmin"`

	WALStatus          string   `json:"wal_status"`
	Safe               *float64 `json:"safe_wal_size"`
	Conflicting        bool     `json:"conflicting"`
	InvalidationReason string   `json:"invalidation_reason"`
}

// Invalidation says why the slot is unusable, from PostgreSQL 16 on. It returns "" while the slot is usable.
func (r *SlotRow) Invalidation() string {
	// PostgreSQL 16 also calls a slot conflicting whose WAL it has removed. That one has no restart_lsn.
	if r.Conflicting && r.Restart != "" && r.InvalidationReason == "" {
		return "conflict with recovery"
	}
	return r.InvalidationReason
}

// Positions returns confirmed_flush_lsn and restart_lsn. One that is NULL is 0.
func (r *SlotRow) Positions() (confirmed, restart decoder.LSN, err error) {
	confirmed, err = decoder.ParseLSN(cmp.Or(r.Confirmed, "0/0"))
	if err != nil {
		return 0, 0, err
	}
	restart, err = decoder.ParseLSN(cmp.Or(r.Restart, "0/0"))
	return confirmed, restart, err
}
