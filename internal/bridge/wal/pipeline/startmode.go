package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The phases of a start that creates a slot. The checkpoint records them, so that an interrupted start is resumed.
const (
	PhaseCreating = "creating" // the slot is being created; older rows are not published
	PhaseInitial  = "initial"  // rows older than the slot are being published from its snapshot
	PhaseReplay   = "replay"   // a new slot replaces a lost one; missing rows are being published from its snapshot
)

// StartMode is what a start has to do before rows from the slot can be published.
type StartMode int

const (
	ModeResume StartMode = iota // slot and checkpoint exist
	ModeAdopt                   // the slot was created by an operator or by an interrupted start: begin there
	ModeCreate                  // create the slot and begin there
	ModeCopy                    // create the slot, publish older rows from its snapshot, then begin there
	ModeReplay                  // the same, but publish only rows that the streams lack
)

// MakesSlot reports whether the start creates the slot.
func (s StartMode) MakesSlot() bool { return s == ModeCreate || s == ModeCopy || s == ModeReplay }

// ReadsTables reports whether the start publishes rows from the tables.
func (s StartMode) ReadsTables() bool { return s == ModeCopy || s == ModeReplay }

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
func SavePhase(ctx context.Context, r *instance.Resources, cp *publish.Checkpoint, next StartMode, streams []*publish.Stream) error {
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
	cp.Phase, cp.Server, cp.WrittenAt = next.Phase(), r.Server.Encode(), time.Now()
	return errorpolicy.FromNATS(r.Checkpoints.Save(ctx, cp))
}
