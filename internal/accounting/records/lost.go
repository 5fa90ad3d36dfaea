package records

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// Lost counts the rows of an outbox that were deleted before they were published. It stays until an operator dismisses it.
type Lost struct {
	Rows int `json:"rows"`
	// More means that further rows may have been deleted too. They could not be counted, because not all unpublished rows were listed by
	// id.
	More bool `json:"more,omitempty"`
	// IDs holds the ids of the first mostLostIDs rows, as examples for the operator.
	IDs []string `json:"ids,omitempty"`
}

// mostLostIDs is how many ids Lost.IDs holds at most.
const mostLostIDs = 10

// IsZero reports whether no row is lost.
func (l Lost) IsZero() bool { return l.Rows == 0 }

// With returns l with the deleted rows of ids added. more means that further rows, whose ids are not known, may have been deleted with
// them. If ids is empty, l is returned unchanged.
func (l Lost) With(ids []string, more bool) Lost {
	if len(ids) == 0 {
		return l
	}
	all := slices.Concat(l.IDs, ids)
	return Lost{Rows: l.Rows + len(ids), More: l.More || more, IDs: all[:min(len(all), mostLostIDs)]}
}

// Watched lists the rows that the bridge found unpublished at its last count. The next count checks whether they still exist. Without the
// list, deleting an unpublished row would simply end the report, and the loss would be silent.
type Watched struct {
	IDs []string `json:"ids,omitempty"`
	// More means that there were further unpublished rows, which are not in IDs. Their deletion is not noticed.
	More bool `json:"more,omitempty"`
}

// Watch stores which rows of a table are unpublished now, in place of the former list. The next count reports those that were deleted
// meanwhile.
func (s Writer) Watch(ctx context.Context, table string, rows Watched) error {
	err := s.ChangeVerified(ctx, table, func(v Verified) Verified {
		v.Watched = rows
		return v
	})
	return kvrecord.UnlessDamaged(err) // a damaged record needs no change: RestartVerified replaces it
}

// WithDeleted returns v after the rows with these ids were deleted. An id that v lists as missing or watched had no message, so its event
// is lost, and it moves to Lost. Other ids are ignored, so a row is not counted twice if two processes notice its deletion.
func (v Verified) WithDeleted(ids []string) Verified {
	listed := slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		return !slices.Contains(v.Missing.IDs, id) && !slices.Contains(v.Watched.IDs, id)
	})
	isDeleted := func(id string) bool { return slices.Contains(listed, id) }
	v.Lost = v.Lost.With(listed, v.Watched.More || len(v.Missing.Ranges) > 0)
	v.Missing.IDs = slices.DeleteFunc(slices.Clone(v.Missing.IDs), isDeleted)
	v.Watched.IDs = slices.DeleteFunc(slices.Clone(v.Watched.IDs), isDeleted)
	return v
}

// DismissLost subtracts rows, the number that an operator was shown, from the lost rows of a table. If the operator saw 3, and 2 more were
// lost since, these 2 are still reported.
func (s Writer) DismissLost(ctx context.Context, table string, rows int) error {
	return s.ChangeVerified(ctx, table, func(v Verified) Verified {
		if v.Lost.Rows <= rows {
			v.Lost = Lost{}
		} else {
			v.Lost.Rows -= rows
			v.Lost.IDs = v.Lost.IDs[min(rows, len(v.Lost.IDs)):]
		}
		return v
	})
}

// BeginVerifiedAnew erases how far verification has come in a table, so that it starts again after the rows that exist by then. Its
// Findings stay.
func (s Writer) BeginVerifiedAnew(ctx context.Context, table string) error {
	return kvrecord.UnlessDamaged(s.ChangeVerified(ctx, table, Verified.Findings))
}

// Findings returns v without its progress. It keeps the missing, watched, lost and stale rows, and the count of rows that were not compared. These
// must still be reported when verification starts again.
func (v Verified) Findings() Verified {
	return Verified{Missing: v.Missing, Watched: v.Watched, Lost: v.Lost, Uncompared: v.Uncompared, Stale: v.Stale}
}
