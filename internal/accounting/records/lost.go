package records

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// Lost counts the rows of an outbox that were deleted before they were published. It stays until an operator dismisses it.
type Lost struct {
	Rows int `json:"rows"`
	// More means that there may be more than Rows.
	More bool `json:"more,omitempty"`
	// IDs holds the ids of the first few.
	IDs []string `json:"ids,omitempty"`
}

// mostLostIDs limits Lost.IDs.
const mostLostIDs = 10

// IsZero reports whether no row is lost.
func (l Lost) IsZero() bool { return l.Rows == 0 }

// With returns l with more rows. more means that others may have been deleted with them.
func (l Lost) With(ids []string, more bool) Lost {
	if len(ids) == 0 {
		return l
	}
	all := slices.Concat(l.IDs, ids)
	return Lost{Rows: l.Rows + len(ids), More: l.More || more, IDs: all[:min(len(all), mostLostIDs)]}
}

// Watched lists the rows that the bridge has last reported as not published, so that their deletion is noticed.
type Watched struct {
	IDs []string `json:"ids,omitempty"`
	// More means that not all of them are listed.
	More bool `json:"more,omitempty"`
}

// Watch replaces the watched rows of a table.
func (s Store) Watch(ctx context.Context, table string, rows Watched) error {
	err := s.ChangeVerified(ctx, table, func(v Verified) Verified {
		v.Watched = rows
		return v
	})
	return kvrecord.UnlessDamaged(err) // RestartVerified forgets all that it held
}

// WithDeleted returns v, in which those of some rows are lost that it lists as missing or watched.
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

// DismissLost ends the report of so many lost rows of a table. Rows that were lost since they were counted stay.
func (s Store) DismissLost(ctx context.Context, table string, rows int) error {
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

// BeginVerifiedAnew lets verification skip the present rows of a table. What it has found stays.
func (s Store) BeginVerifiedAnew(ctx context.Context, table string) error {
	return kvrecord.UnlessDamaged(s.ChangeVerified(ctx, table, Verified.Findings))
}

// Findings returns a record with only what outlives a new beginning: the rows that v reports, and the sum of those not compared.
func (v Verified) Findings() Verified {
	return Verified{Missing: v.Missing, Watched: v.Watched, Lost: v.Lost, Uncompared: v.Uncompared}
}
