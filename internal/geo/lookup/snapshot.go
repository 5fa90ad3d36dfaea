package lookup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Snapshot is the result of pg_current_snapshot: the transactions that a statement sees.
type Snapshot struct {
	xmax    uint32 // the first transaction that had not started, low 32 bits
	running []uint32
}

// Parse reads "xmin:xmax:xip,…" with numbers of 64 bits. It reuses the memory of s.
func (s *Snapshot) Parse(text string) error {
	parts := strings.SplitN(text, ":", 3)
	if len(parts) != 3 {
		return fmt.Errorf("read snapshot %q: want xmin:xmax:list", text)
	}
	xmax, err := strconv.ParseUint(parts[1], 10, 64)
	if err != nil {
		return fmt.Errorf("read snapshot %q: %w", text, err)
	}
	s.xmax, s.running = uint32(xmax), s.running[:0]
	for list := parts[2]; list != ""; {
		var number string
		number, list, _ = strings.Cut(list, ",")
		xid, err := strconv.ParseUint(number, 10, 64)
		if err != nil {
			return fmt.Errorf("read snapshot %q: %w", text, err)
		}
		s.running = append(s.running, uint32(xid))
	}
	return nil
}

// Sees reports whether a transaction that is known to have committed is visible. It compares the low 32 bits, as PostgreSQL
// does, so the result is right across a wraparound. It is valid on a primary only.
func (s *Snapshot) Sees(xid uint32) bool {
	if int32(xid-s.xmax) >= 0 {
		return false
	}
	return !slices.Contains(s.running, xid)
}
