package changes

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
)

// Ledger is the part of the checkpoint that describes the published tables: for which commits their changes are read from the slot,
// what their definitions were, and how far their existing rows are copied.
type Ledger struct {
	// Publication names the publication of the tables. It is empty until the slot has passed the publication's creation, and so can
	// decode with it.
	Publication string `json:"publication,omitempty"`
	// Since is the slot's confirmed LSN when Publication was set.
	Since decoder.LSN `json:"since,omitempty"`
	// Tables holds the state of each table under "schema.table".
	Tables map[string]State `json:"tables,omitempty"`
	// Ranges tell which tables' changes are counted when the events of a transaction are numbered. That number is part of an event's
	// position, so it must be the same when PostgreSQL sends the transaction again. A range therefore opens and closes at an LSN beyond
	// all that was streamed so far, and is saved before it is used.
	Ranges []Range `json:"ranges,omitempty"`
	// Renumbered is set if the Ranges no longer apply, because the tables' publication was dropped or the ranges were lost. A
	// transaction that committed before this LSN may be numbered differently when it is sent again, so its stored messages are
	// recognized by commit LSN and message id. It is 0 once the slot has passed it.
	Renumbered decoder.LSN `json:"renumbered,omitempty"`
	// Planned is the end of the WAL when a starting session last changed the ledger, or when the retry of a parked change last read its
	// table. A server whose WAL history lacks this position, such as one restored from an earlier backup, does not fit the ledger's LSNs
	// or the published rows.
	Planned event.Position `json:"planned,omitzero"`
}

// Range is an interval of commit LSNs in which the changes of the table with the OID are numbered. See Ledger.Ranges.
type Range struct {
	OID  uint32      `json:"oid"`
	From decoder.LSN `json:"from"`
	// To is the first LSN after the range. It is 0 while the range is open.
	To decoder.LSN `json:"to,omitempty"`
}

// Has reports whether a commit LSN lies in the range.
func (r Range) Has(commit decoder.LSN) bool { return commit >= r.From && (r.To == 0 || commit < r.To) }

// State is what the checkpoint records about one table.
type State struct {
	// Signature is the table's definition when it was last found publishable.
	Signature Signature `json:"signature,omitzero"`
	// Problem says why its changes are not published. It is empty if they are.
	Problem string `json:"problem,omitempty"`
	// Wanted is the reason why the whole table must be copied; "" if it need not. The copier then abandons the copy that is under way,
	// begins a new one, and clears the field. A new session sets it by whyCopy, changed partitions and labels by Follow and Take, a
	// recovery by Rebase or RepeatDamagedCopies, and the parker if a truncation is discarded. A copy also begins without it: after
	// CopyState.Overflow, and when a command or a noticed restore requests one.
	Wanted string    `json:"wanted,omitempty"`
	Copy   CopyState `json:"copy,omitzero"`

	// Parts holds the table's partitions by OID, unless Signature.Shape is empty. Copies of a State share Parts and Labels, so they are
	// replaced and never modified.
	Parts map[uint32]Part `json:"parts,omitempty"`
	// Checked is a transaction id. All older transactions had ended when Parts was last compared with the catalog.
	Checked uint64 `json:"checked,omitempty"`
	// Labels holds digests of new enum labels that have appeared in streamed rows. If the next Reading lacks one of them, the label was
	// renamed, and the table is copied again.
	Labels []string `json:"labels,omitempty"`
	// Attached is an LSN after the attachment of a partition that had been written to. It is set only on servers with Reading.Cached.
	// The table is not published until the slot has passed it.
	Attached decoder.LSN `json:"attached,omitempty"`

	// notes counts the calls of Take, so that SameNotes can tell whether there was one. It is not stored.
	notes int
}

// Signature holds digests of a table's catalog rows. PostgreSQL streams no changes for DDL, although DDL can change what consumers
// should have. Drift detects that by comparing two signatures.
type Signature struct {
	// Member covers the table's OID, and the catalog rows that put it in the publication.
	Member string `json:"member"`
	// Content covers its Shape, its partitions and their data files.
	Content string `json:"content"`
	// Columns covers the versions of the catalog rows of the Shape's columns.
	Columns string `json:"columns"`
	// File is the table's data file. A rewrite of the table changes it.
	File uint32 `json:"file"`
	// Labels holds the versions of the labels of the enums in those columns, the oldest label first. Adding a label appends to it, and
	// renaming one changes what is there.
	Labels string `json:"labels,omitempty"`
	// Types covers what Shape does not show of the types within those columns, such as an attribute that was replaced under its name. It is
	// empty if they have no such parts, or if an older version has written the checkpoint.
	Types string `json:"types,omitempty"`
	// Geometry is the column by which rows are routed, or "none". Routing is the configuration that decides stream, subject and body.
	// Both are empty if an older version has written the checkpoint.
	Geometry string `json:"geometry,omitempty"`
	Routing  string `json:"routing,omitempty"`
	// Shape is Content without the partitions and the replica identity. Drift compares it instead of Content, and State.Parts then
	// tracks the partitions. It is empty if an older version has written the checkpoint, or if there are too many partitions to list.
	Shape string `json:"shape,omitempty"`
}

// listsParts reports whether the table's partitions are tracked one by one, in State.Parts.
func (s Signature) listsParts() bool { return s.Shape != "" }

const renamedLabel = "a value of an enum was renamed"

// Drift compares a saved signature with the present one. It returns why the published rows may differ from the table's, or "".
//
// A column counts as rewritten only if both File and Columns have changed. TRUNCATE and VACUUM FULL change File alone, and a new
// default or a grant changes Columns alone.
func (s Signature) Drift(now Signature) string {
	listed := s.listsParts() && now.listsParts()
	switch {
	case s.Member != now.Member:
		return "the table was recreated, or its publication was altered"
	case listed && s.Shape != now.Shape:
		return "its published columns or its key have changed"
	case !listed && s.Content != now.Content:
		return "its published columns, key or partitions have changed"
	case s.Routing != "" && s.Routing != now.Routing:
		return "its stream, subject, format, place or filter is configured differently"
	case s.Types != "" && s.Types != now.Types:
		return "the type of a published column was altered"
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
