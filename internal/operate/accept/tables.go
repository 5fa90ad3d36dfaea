package accept

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/changes"
	"github.com/tidegate-cdc/tidegate/internal/history"
	"github.com/tidegate-cdc/tidegate/publish"
)

// rebaseTables carries the tables over to the new checkpoint. After a loss, all are copied. cp is nil if no checkpoint is of this database.
func (a *Acceptance) rebaseTables(cp *publish.Checkpoint, srv *history.Server) (err error) {
	var ledger changes.Ledger
	if cp != nil {
		if ledger, err = changes.DecodeLedger(cp.Tables); err != nil {
			return &publish.CheckpointError{Source: cp.Source, Err: err}
		}
	} else if len(a.source.Tables) > 0 {
		ledger.Renumbered = srv.WALEnd // their ranges are lost
	}
	if len(a.Findings) > 0 {
		ledger.Rebase("a loss was accepted", srv.Timeline, srv.Confirmed, srv.WALEnd)
		if names := a.source.TableNames(); len(names) > 0 {
			a.Findings = append(a.Findings, history.Finding{
				What: "the streams may not agree with the tables " + strings.Join(names, ", "),
				Lost: "their changes of that time; the next start copies their present rows",
			})
		}
	}
	a.Next.Tables = ledger.Encode()
	return nil
}
