package bridgestatus

import (
	"context"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// AskConfigured returns what the bridge at an address reports. If it is not the configured bridge, it returns an error.
func AskConfigured(ctx context.Context, cfg *config.Config, listen string) (*Status, error) {
	st, err := Ask(ctx, listen)
	if err != nil {
		return nil, err
	}

	b := st.Bridge
	bothPoll := cfg.Polls() && b.Slot == ""
	sameSlot := b.Slot == cfg.Slot.Name
	if b.Source == cfg.Source.Name && (sameSlot || bothPoll) {
		return st, nil
	}

	if b.Source == "" {
		return nil, OtherBridgeError("the process at " + listen + " is no bridge: give the address in http.listen of tidegate run. To check a monitor, request its /readyz")
	}
	text := fmt.Sprintf("%s serves the bridge of source %s", listen, b.Source)
	if b.Slot == "" {
		text += ", which polls"
	} else if !cfg.Polls() {
		text += ", slot " + b.Slot
	}
	return nil, OtherBridgeError(text)
}

// OtherBridgeError says which bridge has answered instead of the configured one.
type OtherBridgeError string

func (e OtherBridgeError) Error() string { return string(e) }
