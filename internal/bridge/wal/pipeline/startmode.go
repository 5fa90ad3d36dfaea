package pipeline

import (
	"bytes"
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The phases of a start that creates a slot. The checkpoint records them, so that an interrupted start is resumed.
const (
	// PhaseCreating means that the slot is being created. Older rows are not published.
	PhaseCreating = "creating"
	// PhaseInitial means that rows older than the slot are being published.
	PhaseInitial = "initial"
	// PhaseReplay means that the rows which the streams lack are being published, before any row of the slot.
	PhaseReplay = "replay"
)

// StartMode is what a start has to do before rows from the slot can be published.
type StartMode int

const (
	// ModeResume continues with the slot and the checkpoint that exist.
	ModeResume StartMode = iota
	// ModeAdopt begins at a slot that an operator or an interrupted start has created.
	ModeAdopt
	// ModeCreate creates the slot and begins there.
	ModeCreate
	// ModeCopy publishes the rows that the slot will not send, and then begins at the slot.
	ModeCopy
	// ModeReplay is like ModeCopy, but publishes only those that the streams lack.
	ModeReplay
)

// MakesSlot reports whether the start creates the slot, unless KeepsSlot says otherwise.
func (s StartMode) MakesSlot() bool { return s == ModeCreate || s == ModeCopy || s == ModeReplay }

// ReadsTables reports whether the start publishes rows from the tables.
func (s StartMode) ReadsTables() bool { return s == ModeCopy || s == ModeReplay }

// KeepsSlot reports whether an unfinished copy or replay goes on with the slot that exists. A usable slot is never dropped, because it
// may have the only copy of a deleted row. found and cp may be nil.
//
// A slot that is behind the checkpoint is not the one that the rows were published for. It may be a standby's copy of a former slot, and
// would repeat them. An intact slot may be behind, because a restart of the server can set it back.
func KeepsSlot(found *slot.State, cp *publish.Checkpoint) bool {
	if cp == nil || found == nil || found.Lost() {
		return false
	}
	isUnfinished := cp.Phase == PhaseInitial || cp.Phase == PhaseReplay
	return isUnfinished && (found.Confirmed >= cp.Confirmable || IsIntact(found, cp))
}

// IsIntact reports whether a replay is under way because of a loss in NATS alone, so that the slot has missed no row. found and cp may be nil.
func IsIntact(found *slot.State, cp *publish.Checkpoint) bool {
	return cp.HasIntactSlot() && found != nil && !found.Lost() && found.Confirmed <= cp.IntactAt
}

// hasHistory reports whether the start continues what earlier sessions have published, which the server must then have too.
func (s StartMode) hasHistory() bool { return s == ModeResume || s == ModeReplay }

// stillFits reports whether the mode suits the checkpoint that is read once the slot is held. The mode was chosen before that, so
// another instance may have written the checkpoint in between. catalog and tables are what the checkpoint held at the time.
func (s StartMode) stillFits(cp *publish.Checkpoint, catalog, tables []byte) bool {
	startIsComplete := cp != nil && cp.Phase == ""
	if s != ModeResume {
		return !startIsComplete
	}
	return startIsComplete && bytes.Equal(cp.Catalog, catalog) && bytes.Equal(cp.Tables, tables)
}

// Phase returns the phase that the checkpoint records during the start.
func (s StartMode) Phase() string {
	switch s {
	case ModeCopy:
		return PhaseInitial
	case ModeReplay:
		return PhaseReplay
	default:
		return PhaseCreating
	}
}

// SavePhase saves the phase of a start before the slot is created, so that an interrupted start is resumed and not mistaken
// for a dropped slot. cp is the checkpoint on which the start was decided, nil if there is none. It keeps the stream sequences at
// which an interrupted copy began. If another instance has written the checkpoint since, SavePhase fails.
func SavePhase(ctx context.Context, lock *slotlock.Lock, r *instance.Resources, cp *publish.Checkpoint, next StartMode, streams []*publish.Stream) error {
	if cp == nil {
		cp = &publish.Checkpoint{Source: r.Config.Source.Name, InitialFrom: map[string]publish.Mark{}, Streams: map[string]publish.Mark{}}
		for _, st := range streams {
			info, err := st.Info(ctx)
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			cp.InitialFrom[st.Name] = publish.Mark{Seq: info.Last}
			cp.Streams[st.Name] = publish.Mark{Seq: info.Last}
		}
	}
	cp.Phase = next.Phase()
	cp.IntactAt = 0
	cp.Adding = nil
	cp.Server = r.Server.Encode()
	cp.WrittenAt = time.Now()
	return errorpolicy.FromNATS(r.Checkpoints.Save(ctx, lock, cp))
}
