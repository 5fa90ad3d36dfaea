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

// GapHint tells an operator how to close an open gap. Do not reword it: a bridge serves this text, and tidegate status of another release
// finds it by its wording in order to remove it.
const GapHint = incident.Command + " counts them, and with --yes publishes them and closes the gap"

// OpenGap is the stored record of a gap: the rows that an incident may have left without a message. It is in the bucket of parked rows. It
// is not part of the checkpoint, which drops unknown fields when it is written.
type OpenGap struct {
	missing.Gap
	// Dismissed is when an operator last decided not to publish the rows that may lack a message. It stays in the record after the gap is
	// closed: see RecordDismissal.
	Dismissed time.Time `json:"dismissed,omitzero"`
	version   kvrecord.Version
}

// IsReplayed reports whether the rows of a gap are already published. g and cp may be nil.
//
// After a lost slot, a bridge can replay the rows since its checkpoint. It opens a gap with the cause NotCompared, because it has yet to
// compare the older rows with the stream. Once the replay is complete, only that comparison is left to do.
//
// A wrong true would leave rows unpublished. A wrong false would publish a replayed row again if its message has expired since.
func (g *OpenGap) IsReplayed(cp *publish.Checkpoint) bool {
	switch {
	case g == nil || g.Why != missing.NotCompared:
		return false
	case g.OnlyOwesComparison():
		return true
	}
	// An empty phase means that no replay is running. But tidegate accept also clears the phase of an unfinished replay. So the replay
	// counts as complete only if nothing was accepted since the gap's end. Both times are the database's.
	return cp != nil && cp.Phase == "" && cp.AcceptedAt.Before(g.Until)
}

// OnlyOwesComparison reports whether a gap selects no rows to publish, and stays open only until the older rows are compared with the
// stream. NarrowGap makes such a gap. g may be nil.
func (g *OpenGap) OnlyOwesComparison() bool {
	return g != nil && g.Why == missing.NotCompared && g.Since.IsZero()
}

// isNarrowedFrom reports whether g differs from earlier, a former value of the record, only because NarrowGap has taken the replayed rows
// out. No new incident has then added rows, so whoever has dealt with earlier may close g too.
func (g *OpenGap) isNarrowedFrom(earlier *OpenGap) bool {
	wasWide := earlier.Why == missing.NotCompared && !earlier.OnlyOwesComparison()
	isNarrow := g.OnlyOwesComparison() && g.Until.Equal(earlier.Since)
	return wasWide && isNarrow && g.Dismissed.Equal(earlier.Dismissed)
}

// NarrowGap returns the open gap, like ReadGap. If a replay has published the gap's rows (see IsReplayed), it first stores a gap without
// them. That gap has no Since, and its Until is the former Since. If another process has written the record meanwhile, its value is
// returned.
//
// For example, a gap begins on Monday, and its rows are replayed. On Friday another incident is added to it. Without narrowing, the gap
// would cover all rows since Monday, and those whose messages have expired would be published twice.
func (s Writer) NarrowGap(ctx context.Context) (*OpenGap, error) {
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

// gap describes the record of the gap. A damaged one may have covered any row. So its Step, the advice to the operator, is to replace it
// with a gap that covers all rows.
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

// readGap returns the record of the gap, with its version for a later write. Unlike ReadGap, it also returns a record if no gap is
// open. Its Why is then empty.
func (s Store) readGap(ctx context.Context) (*OpenGap, error) {
	gap, version, err := s.gap().Read(ctx, s.conn)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	gap.version = version
	return &gap, nil
}

// RecordGap opens a gap, or widens the open one. The bucket must exist.
// It does not retry: the error wraps publish.ErrChanged if another process has written the record meanwhile.
func (s Writer) RecordGap(ctx context.Context, gap *missing.Gap) error {
	stored, err := s.readGap(ctx)
	if err != nil {
		return err
	}
	return s.widenGap(ctx, stored, gap)
}

// widenGap merges gap into stored, the record that the caller has read, and writes the result. The error wraps publish.ErrChanged if
// another process has written the record since that read.
func (s Writer) widenGap(ctx context.Context, stored *OpenGap, gap *missing.Gap) error {
	if stored.Why != "" {
		gap = gap.With(&stored.Gap)
	}
	return s.putGap(ctx, &OpenGap{*gap, stored.Dismissed, stored.version})
}

// putGap writes the record, provided that it still has the version at which it was read. A closed gap is stored as an empty value, or with
// only the time of a dismissal.
func (s Writer) putGap(ctx context.Context, gap *OpenGap) error {
	if _, err := s.gap().Write(ctx, s.lock, s.conn, OpenGap{Gap: gap.Gap, Dismissed: gap.Dismissed}, gap.version); err != nil {
		return errorpolicy.FromNATS(fmt.Errorf("write the record of the gap: %w", err))
	}
	return nil
}

// CloseGap closes a gap that ReadGap has returned, after its rows were published or found. It fails if another incident has widened
// the gap since, whose rows would be forgotten. A gap that another process has closed meanwhile is no error.
func (s Writer) CloseGap(ctx context.Context, gap *OpenGap) error {
	err := s.closeExamined(ctx, gap, gap.Dismissed)
	if errors.Is(err, publish.ErrChanged) {
		if now, unread := s.ReadGap(ctx); unread == nil && now == nil {
			// It is closed already, as when a bridge and a command compare at the same time.
			return nil
		}
	}
	return err
}

// closeExamined closes the gap that the caller has read and dealt with. If the record has changed since, a new incident may have added
// rows, and closing would forget them. The error then wraps publish.ErrChanged.
//
// The exception is a change by NarrowGap. It adds no row, so the narrowed gap is closed too.
func (s Writer) closeExamined(ctx context.Context, examined *OpenGap, dismissed time.Time) error {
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

// RecordDismissal records an operator's decision not to publish the rows in doubt up to the time at. Afterwards, verify and recover do not
// report such a row if it is older than the stream's first message, unless a stream loses messages again.
//
// It also closes examined, the gap that the operator was shown. If examined is nil, it closes nothing: a gap that has opened since stays
// open. The error wraps publish.ErrChanged if another process has written the record since it was read.
func (s Writer) RecordDismissal(ctx context.Context, at time.Time, examined *OpenGap) (err error) {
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

// DismissedAt returns when an operator last decided not to publish rows that may lack a message: see RecordDismissal. It is zero if
// that never happened.
func (s Store) DismissedAt(ctx context.Context) (time.Time, error) {
	stored, err := s.readGap(ctx)
	if err != nil {
		return time.Time{}, err
	}
	return stored.Dismissed, nil
}

// LostSlotGap returns the gap after a slot was lost or dropped: the rows that were committed after the checkpoint cp. h says below which
// transaction id all rows were published or parked: see GapAfter.
func LostSlotGap(cp *publish.Checkpoint, h history.Horizon) missing.Gap {
	return GapAfter(cp, h, missing.SlotLost)
}

// GapAfter returns a gap with the rows that were committed after a checkpoint. h is the checkpoint's horizon: every transaction below h.XID
// was published or parked. If that is 0, the rows are estimated from their time.
func GapAfter(cp *publish.Checkpoint, h history.Horizon, why missing.Cause) missing.Gap {
	// The gap begins at the checkpoint's last commit. A checkpoint that tidegate accept has reset has no such time until the next row, so
	// the time of that accept stands in, or else that of the checkpoint itself.
	return missing.Gap{Why: why, Since: cmp.Or(cp.CommittedAt, cp.AcceptedAt, cp.WrittenAt), Floor: h.XID}
}

// GapStart returns the earliest created_at of the rows that a lost slot may not have delivered. That is missing.LookBack before the
// checkpoint's last commit, because a row is created before it commits. The result is zero if cp is nil, or has no such time.
func GapStart(cp *publish.Checkpoint) time.Time {
	if cp == nil || cp.CommittedAt.IsZero() {
		return time.Time{}
	}
	return cp.CommittedAt.Add(-missing.LookBack)
}
