package stale

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestOnlyTheInsertingTransactionCounts(t *testing.T) {
	const (
		xid     = 1<<32 - 1 // the next ids wrap around
		page    = 17<<20 + 8192
		segment = 32 << 20
	)
	for name, c := range map[string]struct {
		commit, size   decoder.LSN
		later, command uint32
		quiet, want    bool
	}{
		"the transaction itself":                      {size: 48, command: 1, want: true},
		"the insert, which looks different by now":    {size: 48},
		"the next transaction":                        {size: 48, later: 1, command: 1},
		"its subtransaction":                          {size: 56, later: 1, command: 1, want: true},
		"a transaction after its subtransaction":      {size: 56, later: 2, command: 1},
		"its second subtransaction":                   {size: 64, later: 2, command: 1, want: true},
		"a transaction after two subtransactions":     {size: 64, later: 3, command: 1},
		"any id, if nothing was written since":        {size: 56, later: 90, command: 1, quiet: true, want: true},
		"a transaction after a change of the catalog": {size: 400, later: 1, command: 1},
		"an older transaction":                        {size: 64, later: 1<<32 - 1, command: 1},
		"the first command of a concurrent one":       {size: 56, later: 1},
		"the next transaction, across a page":         {commit: page - 8, size: 48 + 24, later: 1, command: 1},
		"the next transaction, across a segment":      {commit: segment - 8, size: 48 + 40, later: 1, command: 1},
		"its subtransaction, across a page":           {commit: page - 8, size: 56 + 24, later: 1, command: 1, want: true},
		"its subtransaction, up to the end of a page": {commit: page - 56, size: 56, later: 1, command: 1, want: true},
	} {
		tx := transaction{xid: xid, commit: c.commit}
		tx.end.Store(uint64(c.commit + c.size))
		walEnd := c.commit + c.size
		if !c.quiet {
			walEnd += 8
		}
		if got := tx.hasUpdated(outboxsql.Writer{XID: xid + c.later, Command: c.command}, walEnd); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
