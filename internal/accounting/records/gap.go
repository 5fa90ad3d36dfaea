package records

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// GapHint says how an open gap is closed. A bridge serves it, and the status of another release cuts it off, so it must not be reworded.
const GapHint = incident.Command + " counts them, and with --yes publishes them and closes the gap"

// OpenGap is the record of a gap, in the bucket of parked rows. The checkpoint cannot hold it, because older instances would drop it.
type OpenGap struct {
	missing.Gap
	// Dismissed is when an operator last left rows out. It stays when the gap is closed.
	Dismissed time.Time `json:"dismissed,omitzero"`
	version   kvrecord.Version
}

// IsReplayed reports whether a replay has published the gap's rows, so that only the comparison of the older ones is left. The gap must then
// select no row: if its message had expired since, it would be published again. g and cp may be nil.
func (g *OpenGap) IsReplayed(cp *publish.Checkpoint) bool {
	switch {
	case g == nil || g.Why != missing.NotCompared:
		return false
	case g.OnlyOwesComparison():
		return true
	}
	return cp != nil && cp.Phase == "" && cp.AcceptedAt.Before(g.Until) // an accept can end the phase of an unfinished replay
}

// OnlyOwesComparison reports whether NarrowGap has taken the rows out of a gap, which may be nil.
func (g *OpenGap) OnlyOwesComparison() bool {
	return g != nil && g.Why == missing.NotCompared && g.Since.IsZero()
}

// isNarrowedFrom reports whether g is what NarrowGap has made of an earlier value of the record.
func (g *OpenGap) isNarrowedFrom(earlier *OpenGap) bool {
	wasWide := earlier.Why == missing.NotCompared && !earlier.OnlyOwesComparison()
	isNarrow := g.OnlyOwesComparison() && g.Until.Equal(earlier.Since)
	return wasWide && isNarrow && g.Dismissed.Equal(earlier.Dismissed)
}

// NarrowGap is ReadGap, but first takes the rows out of a gap that IsReplayed, and stores that. Otherwise the next incident would widen that gap
// to all rows since. In the narrowed gap, Since is zero, and the field Until holds the former Since. If another process has written the record
// meanwhile, its value is returned.
func (s Store) NarrowGap(ctx context.Context) (*OpenGap, error) {
	gap, err := s.ReadGap(ctx)
	if gap == nil || gap.Why != missing.NotCompared || gap.OnlyOwesComparison() {
		return gap, err
	}
	cp, err := s.conn.ReadCheckpoint(ctx, s.sourceName())
	if err != nil || !gap.IsReplayed(cp) {
		return gap, errorpolicy.FromNATS(err)
	}

	gap.Gap = missing.Gap{Why: missing.NotCompared, Until: gap.Since}
	if err := s.putGap(ctx, gap); err != nil && !errors.Is(err, publish.ErrChanged) {
		return nil, err
	}
	return s.ReadGap(ctx)
}

// gap describes the record of the gap. A damaged one may have covered any row, so its Step replaces it with the widest gap.
func (s Store) gap() kvrecord.Record[OpenGap] {
	key := parking.GapKey(s.sourceName())
	step := "no outbox keeps rows that could be published again, so delete it: " + kvrecord.DeleteCommand(key)
	if kept := s.source.Kept(); len(kept) > 0 {
		widest := missing.Gap{Why: missing.RecordDamaged, Losses: map[string]missing.Loss{}}
		for _, o := range kept {
			widest.Losses[o.StreamName] = missing.Loss{Whole: true}
		}
		value, _ := json.Marshal(widest) //nolint:errchkjson // plain data
		step = "do not delete it. Replace it with a gap that covers every row, and read in the plan which rows may arrive twice: " +
			kvrecord.PutCommand(key, string(value)) + " && " + incident.Command
	}
	return kvrecord.Record[OpenGap]{Key: key, Holds: "the record of whether a gap is open", Step: step, ZeroIsEmpty: true}
}

// ReadGap returns the source's open gap, or nil.
func (s Store) ReadGap(ctx context.Context) (*OpenGap, error) {
	gap, err := s.readGap(ctx)
	if err != nil || gap.Why == "" {
		return nil, err
	}
	return gap, nil
}

// readGap returns the record. That of a closed gap has no Why.
func (s Store) readGap(ctx context.Context) (*OpenGap, error) {
	gap, version, err := s.gap().Read(ctx, s.conn)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	gap.version = version
	return &gap, nil
}

// WithOpenGap returns a gap that also covers the source's open one, and the cause of that, which is "" if there is none.
func (s Store) WithOpenGap(ctx context.Context, gap missing.Gap) (whole *missing.Gap, open missing.Cause, err error) {
	stored, err := s.ReadGap(ctx)
	if stored == nil {
		return &gap, "", err
	}
	return gap.With(&stored.Gap), stored.Why, nil
}

// RecordGap opens a gap, or widens the open one. The bucket must exist.
// It does not retry: the error wraps publish.ErrChanged if another process has written the record meanwhile.
func (s Store) RecordGap(ctx context.Context, gap *missing.Gap) error {
	stored, err := s.readGap(ctx)
	if err != nil {
		return err
	}
	return s.widenGap(ctx, stored, gap)
}

// widenGap adds a gap to the record as it was read. The error wraps publish.ErrChanged if that was written since.
func (s Store) widenGap(ctx context.Context, stored *OpenGap, gap *missing.Gap) error {
	if stored.Why != "" {
		gap = gap.With(&stored.Gap)
	}
	return s.putGap(ctx, &OpenGap{*gap, stored.Dismissed, stored.version})
}

// putGap replaces the record at its version. That of a closed gap is empty unless rows were dismissed.
func (s Store) putGap(ctx context.Context, gap *OpenGap) error {
	if _, err := s.gap().Write(ctx, s.conn, OpenGap{Gap: gap.Gap, Dismissed: gap.Dismissed}, gap.version); err != nil {
		return errorpolicy.FromNATS(fmt.Errorf("write the record of the gap: %w", err))
	}
	return nil
}

// CloseGap closes a gap. It fails if the gap was widened since it was read.
func (s Store) CloseGap(ctx context.Context, gap *OpenGap) error {
	err := s.closeExamined(ctx, gap, gap.Dismissed)
	if errors.Is(err, publish.ErrChanged) {
		if now, unread := s.ReadGap(ctx); unread == nil && now == nil { // a bridge and a command have compared at the same time
			return nil
		}
	}
	return err
}

// closeExamined replaces the gap that was examined with a closed one. A bridge may have narrowed the gap meanwhile. That adds no row, so the
// narrowed gap is closed too. After any other write, the error wraps publish.ErrChanged.
func (s Store) closeExamined(ctx context.Context, examined *OpenGap, dismissed time.Time) error {
	err := s.putGap(ctx, &OpenGap{Dismissed: dismissed, version: examined.version})
	if !errors.Is(err, publish.ErrChanged) {
		return err
	}

	now, unread := s.readGap(ctx)
	if unread != nil || !now.isNarrowedFrom(examined) {
		return err
	}
	return s.putGap(ctx, &OpenGap{Dismissed: dismissed, version: now.version})
}

// RecordDismissal records that the doubtful rows up to a time are left out for good, and closes the gap that was examined, which may be nil.
// From then on, verify and recover expect no older row before the stream's first message, until a stream loses messages.
// If examined is nil, a gap that is open by now stays open. The error wraps publish.ErrChanged if the record was written since it was read.
func (s Store) RecordDismissal(ctx context.Context, at time.Time, examined *OpenGap) (err error) {
	if examined != nil {
		return s.closeExamined(ctx, examined, at)
	}
	stored, err := s.readGap(ctx)
	if err != nil {
		return err
	}
	stored.Dismissed = at
	return s.putGap(ctx, stored)
}

// DismissedAt returns the time of the last RecordDismissal, or zero.
func (s Store) DismissedAt(ctx context.Context) (time.Time, error) {
	stored, err := s.readGap(ctx)
	if err != nil {
		return time.Time{}, err
	}
	return stored.Dismissed, nil
}

// LostSlotGap returns the gap that a lost or dropped slot leaves after a checkpoint.
func LostSlotGap(cp *publish.Checkpoint, h history.Horizon) missing.Gap {
	return GapAfter(cp, h, missing.SlotLost)
}

// GapAfter returns a gap that begins at a checkpoint. h is its horizon, or the unknown one.
func GapAfter(cp *publish.Checkpoint, h history.Horizon, why missing.Cause) missing.Gap {
	// A checkpoint that accept has begun anew has no time of a commit until the next row.
	return missing.Gap{Why: why, Since: cmp.Or(cp.CommittedAt, cp.AcceptedAt, cp.WrittenAt), Floor: h.XID}
}

// GapStart returns the earliest created_at of rows that a lost slot may not have delivered, or zero if that is not known.
func GapStart(cp *publish.Checkpoint) time.Time {
	if cp == nil || cp.CommittedAt.IsZero() {
		return time.Time{}
	}
	return cp.CommittedAt.Add(-missing.LookBack)
}
