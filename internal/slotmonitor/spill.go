package slotmonitor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Spill describes the files in which PostgreSQL keeps the transactions that exceed logical_decoding_work_mem, until the slot has
// passed their end. It also writes them for tables that are not published. max_slot_wal_keep_size does not limit them.
type Spill struct {
	// Files is their size now.
	Files Number `json:"files_bytes"`
	// Why says why Files is unknown.
	Why string `json:"why,omitempty"`
	// Written is what was seen to be written to them during the last hour. Any role can know it, from PostgreSQL 14 on.
	Written Number `json:"written_1h_bytes"`
}

// Text says what is known of the files. It is empty if there is no sign of any.
func (s *Spill) Text() string {
	switch {
	case s.files() > 0:
		return units.Size(s.Files) + " on PostgreSQL's disk"
	case s.written() > 0 && !s.Files.Known():
		return fmt.Sprintf("%s written within the last hour; their size now is not known (%s)", units.Size(s.Written), s.Why)
	}
	return ""
}

func (s *Spill) files() Number {
	if s == nil {
		return Unknown()
	}
	return s.Files
}

func (s *Spill) written() Number {
	if s == nil {
		return Unknown()
	}
	return s.Written
}

// spill measures the spill files of a slot. It returns nil unless the slot is a logical one.
// An error that the server sends, such as a timeout, only sets Why. An empty listing is noted in the slot's history, and not repeated until more
// has spilled.
func (w *watcher) spill(ctx context.Context, conn *pgx.Conn, v *View, s *Slot) (*Spill, error) {
	if s == nil || s.Type != "logical" {
		return nil, nil
	}
	h := w.history[s.Name]
	spill := &Spill{Files: Unknown(), Written: h.spilled(longWindow)}
	switch {
	case v.Version < 150000:
		spill.Why = "that needs PostgreSQL 15"
	case !v.ListsFiles:
		spill.Why = "that needs pg_monitor"
	case h.noFiles && h.listedAt == s.Spilled: // nothing was written since the folder was empty
		spill.Files = 0
	default:
		size, err := sumSpillFiles(ctx, conn, s.Name)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
			spill.Why = refusal.Message
		} else if err != nil {
			return nil, fmt.Errorf("list the spill files of slot %s: %w", s.Name, err)
		}
		spill.Files = size
		h.noFiles = size == 0
		h.listedAt = s.Spilled
	}
	return spill, nil
}

// sumSpillFiles has a time limit of its own. Each subtransaction has a file, and millions of them must not fail the whole look.
func sumSpillFiles(ctx context.Context, conn *pgx.Conn, slot string) (Number, error) {
	const query = "SELECT coalesce(sum(size), 0)::float8 FROM pg_ls_replslotdir($1) WHERE name LIKE '%.spill'"
	var size float64
	err := pgx.BeginFunc(ctx, conn, pgsession.Within(ctx, 2*time.Second, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, query, slot).Scan(&size)
	}))
	if err != nil {
		return Unknown(), err
	}
	return Number(size), nil
}

// spilled returns how many bytes decoding was seen to write to disk within d before the last look.
func (h *History) spilled(d time.Duration) Number {
	points := h.within(d)
	if len(points) < 2 || !points[len(points)-1].spilled.Known() {
		return Unknown()
	}
	var sum Number
	for i := 1; i < len(points); i++ {
		growth := points[i].spilled - points[i-1].spilled
		if growth > 0 { // the statistics may have been reset
			sum += growth
		}
	}
	return sum
}
