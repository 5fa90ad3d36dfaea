package changes

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
)

// Ledger is what the checkpoint records about tables.
type Ledger struct {
	// Publication is the tables' publication, once the slot can decode with it.
	Publication string           `json:"publication,omitempty"`
	Since       decoder.LSN      `json:"since,omitempty"`  // the slot's position at that time
	Tables      map[string]State `json:"tables,omitempty"` // by name
	// Ranges are saved before they are used, and both ends lie beyond all that was streamed by then. So a transaction that is sent again
	// has the same positions.
	Ranges []Range `json:"ranges,omitempty"`
	// Renumbered is an LSN before which transactions may have been streamed with a publication that was dropped since.
	Renumbered decoder.LSN `json:"renumbered,omitempty"`
	// Planned is the end of the WAL when a start last changed the ledger, or a retry read a table. The ledger's LSNs and the published
	// rows are valid only on a server that has that.
	Planned event.Position `json:"planned,omitzero"`
}

// Range holds the commits in which the changes of a table count in positions.
type Range struct {
	OID  uint32      `json:"oid"`
	From decoder.LSN `json:"from"`
	To   decoder.LSN `json:"to,omitempty"` // exclusive; 0: open
}

// Has reports whether the range holds a commit.
func (r Range) Has(commit decoder.LSN) bool { return commit >= r.From && (r.To == 0 || commit < r.To) }

// State is what the checkpoint records about one table.
type State struct {
	Signature Signature `json:"signature,omitzero"`
	Problem   string    `json:"problem,omitempty"` // why its changes are not published; "" if they are
	// Wanted is why a full copy is due; "" if none is. The copy abandons its run, begins another, and clears it.
	Wanted string    `json:"wanted,omitempty"`
	Copy   CopyState `json:"copy,omitzero"`

	// Parts are the partitions by OID, if the Signature has a Shape. Checked is a transaction id: the older ones had ended when Parts were
	// last compared. Labels are digests of values of enums that were streamed, and that no survey has looked for yet. Maps and slices are
	// never changed in place.
	Parts   map[uint32]Part `json:"parts,omitempty"`
	Checked uint64          `json:"checked,omitempty"`
	Labels  []string        `json:"labels,omitempty"`
	// Attached is an LSN after a partition was attached. A walsender that has Survey.Cached must not begin before it.
	Attached decoder.LSN `json:"attached,omitempty"`

	notes int // that Take has got
}

// Signature holds digests of the catalog rows that show changes of a table for which PostgreSQL streams nothing.
type Signature struct {
	Member  string `json:"member"`  // the table's OID, and what puts it in the publication
	Content string `json:"content"` // its Shape, its partitions and their files
	Columns string `json:"columns"` // the versions of the Shape's columns
	File    uint32 `json:"file"`
	// Labels has the versions of the values of enums in those columns, oldest value first. So an added value only extends it.
	Labels string `json:"labels,omitempty"`
	// Geometry is the column by which rows are routed, or "none". Routing is the configuration that decides stream, subject and body.
	// Both are empty if an older version has written the checkpoint.
	Geometry string `json:"geometry,omitempty"`
	Routing  string `json:"routing,omitempty"`
	// Shape is Content without the partitions and the replica identity. It replaces Content, unless an older version has written the
	// checkpoint, or there are too many partitions to list them.
	Shape string `json:"shape,omitempty"`
}

const renamedLabel = "a value of an enum was renamed"

// Drift returns why the published rows may differ from the table's, or "". A new file alone comes from TRUNCATE or VACUUM FULL, and a new
// version of a column alone from a default or a grant.
func (s Signature) Drift(now Signature) string {
	listed := s.Shape != "" && now.Shape != ""
	switch {
	case s.Member != now.Member:
		return "the table was recreated, or its publication was altered"
	case listed && s.Shape != now.Shape:
		return "its published columns or its key have changed"
	case !listed && s.Content != now.Content:
		return "its published columns, key or partitions have changed"
	case s.Routing != "" && s.Routing != now.Routing:
		return "its stream, subject, format or place is configured differently"
	case s.Columns != now.Columns && s.File != now.File:
		return "a published column was rewritten"
	case !strings.HasPrefix(now.Labels, s.Labels):
		return renamedLabel
	}
	return ""
}

// DecodeLedger reads the tables of a checkpoint. data may be nil.
func DecodeLedger(data json.RawMessage) (Ledger, error) {
	var l Ledger
	if data != nil {
		if err := exactjson.Unmarshal(data, &l); err != nil {
			return l, fmt.Errorf("decode tables of the checkpoint: %w", err)
		}
	}
	return l, nil
}

// Encode returns the JSON for the checkpoint, or nil if there is nothing to record.
func (l *Ledger) Encode() json.RawMessage {
	if len(l.Tables) == 0 && len(l.Ranges) == 0 && l.Renumbered == 0 {
		return nil
	}
	data, _ := exactjson.Marshal(l) // plain data
	return data
}
