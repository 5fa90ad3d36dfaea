package records

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Verification is what continuous verification (package selfcheck) has shown about an outbox, in the form that tidegate status
// reports.
type Verification struct {
	Table string `json:"table"`
	// Rows counts the rows that were found in the stream since Since. The newest of them were written before UpTo. That does not prove
	// that all rows before UpTo were compared.
	Rows  int64     `json:"rows"`
	Since time.Time `json:"since,omitzero"`
	UpTo  time.Time `json:"up_to,omitzero"`
	// NotCompared counts the rows that the bridge has stored, but that verification has never compared. There may be more. The count does
	// not start again at Since. NotComparedAt is when it last grew.
	NotCompared   int64     `json:"not_compared,omitempty"`
	NotComparedAt time.Time `json:"not_compared_at,omitzero"`
	// Reason is one of the Verify constants if some or all rows are not verified, and otherwise "". Why says the same in a sentence.
	Reason string `json:"reason,omitempty"`
	Why    string `json:"why,omitempty"`
}

// The reasons why rows are not verified. They are values in JSON, and labels of a metric.
const (
	VerifyOff         = "off"
	VerifyNotBegun    = "not_begun"
	VerifyRowsDeleted = "rows_deleted"
	VerifyConsumed    = "consumed"
	VerifyNoTable     = "no_table"
	VerifyNoSelect    = "no_select"
	VerifyNoColumn    = "no_column"
	VerifyNoIndex     = "no_index"
	VerifyNulls       = "nulls"
	VerifyRemoved     = "removed"
	VerifyInDoubt     = "in_doubt"
	VerifyMissing     = "missing"
	VerifyTransaction = "transaction"
	VerifyBacklog     = "backlog"
	VerifyFailed      = "failed"
)

var whyUnverified = map[string]string{
	VerifyOff:         "not verified, because slot.verify_interval is 0",
	VerifyNotBegun:    "not verified yet",
	VerifyRowsDeleted: "cannot be verified, because the application deletes its rows at once",
	VerifyConsumed:    "cannot be verified, because its stream removes consumed messages",
	VerifyNoTable:     "cannot be verified, because the table is missing or does not fit the configuration",
	VerifyNoSelect:    "cannot be verified, because the bridge's role lacks SELECT on it, or row security hides rows",
	VerifyNoColumn:    "cannot be verified, because it has neither an order column nor created_at",
	VerifyNoIndex:     "cannot be verified, because it is large, and no index begins with its order column or created_at",
	VerifyNulls:       "cannot be verified, because some rows have NULL in the column by which new rows are found",
	VerifyRemoved:     "some new rows could not be verified, because the stream had already removed messages",
	VerifyInDoubt:     "some new rows could not be verified; tidegate verify compares them",
	VerifyMissing:     "some rows were not found in the stream",
	VerifyTransaction: "verification waits for a long transaction to end",
	VerifyBacklog:     "verification waits until the bridge has caught up",
	VerifyFailed:      "the last attempt to verify has failed",
}

// VerifyFailure returns the text of an error for Verification.Why.
func VerifyFailure(err error) string {
	if errors.Is(err, nats.ErrDisconnected) || errors.Is(err, nats.ErrReconnectBufExceeded) {
		// The client keeps no buffer for the time without a connection. So a request during a reconnect fails with "buffer exceeded", which
		// would mislead an operator.
		return "NATS is not connected"
	}
	return err.Error()
}

// Because returns a copy of v with Reason set to reason, and Why to its explanation. An empty reason clears both.
func (v Verification) Because(reason string) Verification {
	v.Reason = reason
	v.Why = whyUnverified[reason]
	return v
}

// String describes the result for an operator: how many rows were found, why some are not verified, and how many were not compared. It
// does not name the table.
func (v Verification) String() string {
	var parts []string
	switch upTo := v.UpTo.UTC().Format(time.RFC3339); {
	case v.Rows > 0:
		parts = append(parts, units.Count(v.Rows, "new row was", "new rows were")+" found in the stream, up to "+upTo)
	case v.Why == "":
		parts = append(parts, "no new row was compared since "+v.Since.UTC().Format(time.RFC3339))
	}
	if v.Why != "" {
		parts = append(parts, v.Why)
	}
	if v.NotCompared > 0 {
		parts = append(parts, v.shortfall())
	}
	return strings.Join(parts, "; ")
}

func (v Verification) shortfall() string {
	return fmt.Sprintf("at least %d %s not compared, last noticed at %s (tidegate doctor checks the table)",
		v.NotCompared, units.Agree(v.NotCompared, "was", "were"), v.NotComparedAt.UTC().Format(time.RFC3339))
}
