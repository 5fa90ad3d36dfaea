package history

import (
	"encoding/json"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Horizon ties transaction ids to the WAL: every transaction below XID had ended when the WAL ended at LSN. So once the bridge has
// finished that LSN, all rows of these transactions are published or parked.
type Horizon struct {
	// XID includes its epoch. It is 0 if the horizon is unknown.
	XID      uint64      `json:"xid"`
	LSN      decoder.LSN `json:"lsn"`
	Timeline uint32      `json:"timeline"`
}

// HorizonOf returns the horizon in a checkpoint. One that is absent or cannot be read is unknown, and vouches for no transaction.
func HorizonOf(cp *publish.Checkpoint) (h Horizon) {
	if json.Unmarshal(cp.Horizon, &h) != nil {
		return Horizon{}
	}
	return h
}

// Encode returns the JSON for the checkpoint.
func (h Horizon) Encode() json.RawMessage {
	data, _ := json.Marshal(h) //nolint:errchkjson // plain data
	return data
}

// Horizon returns the horizon in a checkpoint if it lies in this server's history, and otherwise the unknown one. In another history,
// the same ids belong to other transactions.
func (s *Server) Horizon(cp *publish.Checkpoint) Horizon {
	h := HorizonOf(cp)
	if h.XID == 0 || !Relate(cp, s).OfDatabase() || s.Lacks(event.Position{Timeline: h.Timeline, Commit: h.LSN - 1}) != "" {
		return Horizon{}
	}
	return h
}
