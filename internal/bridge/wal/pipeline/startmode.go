package pipeline

import (
	"bytes"
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The phases of a start that creates a slot. The checkpoint records them, so that an interrupted start is resumed.
const (
	// PhaseCreating means that the slot is being created. Older rows are not published.
	PhaseCreating = "creating"
	// PhaseInitial means that rows older than the slot are being published from its snapshot.
	PhaseInitial = "initial"
	// PhaseReplay means that a new slot replaces a lost one, and missing rows are being published from its snapshot.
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
	// ModeCopy creates the slot, publishes the older rows from its snapshot, and then begins there.
	ModeCopy
	// ModeReplay is like ModeCopy, but publishes only the older rows that the streams lack. ReplayKeepsSlot has an exception.
	ModeReplay
)

// MakesSlot reports whether the start creates the slot, unless ReplayKeepsSlot says otherwise.
func (s StartMode) MakesSlot() bool { return s == ModeCreate || s == ModeCopy || s == ModeReplay }

// ReadsTables reports whether the start publishes rows from the tables.
func (s StartMode) ReadsTables() bool { return s == ModeCopy || s == ModeReplay }

// ReplayKeepsSlot reports whether an interrupted replay must go on with the slot that it has created. That is so if the application deletes
// the rows of an outbox: only that slot has the events since its creation. Its snapshot is gone, so the replay then publishes no row, and
// leaves its gap open for a repair. found and cp may be nil.
//
// A slot that is behind the checkpoint is not the replay's own. It may be a standby's copy of the old slot, and would repeat replayed rows.
func ReplayKeepsSlot(src *source.Source, found *slot.State, cp *publish.Checkpoint) bool {
	if cp == nil || cp.Phase != PhaseReplay || found == nil || found.Lost() {
		return false
	}
	return len(src.LeftOut()) > 0 && found.Confirmed >= cp.Confirmable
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
	cp.Server = r.Server.Encode()
	cp.WrittenAt = time.Now()
	return errorpolicy.FromNATS(r.Checkpoints.Save(ctx, lock, cp))
}
