package unsent

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// A listed row may be dated ahead, and then lies beyond the bound.
func TestAnOpenTransactionAddsABoundToTheListedRows(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	if _, err := testkit.Connect(t, url).Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "CREATE TABLE outbox (); CREATE PUBLICATION p FOR TABLE outbox")
	recorder := &Recorder{Source: &source.Source{Slot: slot.Config{Publication: "p"}}, SQL: testkit.Connect(t, url)}
	b := outboxsql.Boundary{AddedOutbox: outboxsql.RowSet{IDs: []string{"ahead"}}}
	b.Of.Table = testkit.Value[uint32](t, url, "SELECT 'outbox'::regclass::oid")
	if err := recorder.addOpenTransactions(t.Context(), &b); err != nil || b.AddedOutbox.XID == 0 || !slices.Equal(b.AddedOutbox.IDs, []string{"ahead"}) {
		t.Errorf("the rows are %+v; error %v", b.AddedOutbox, err)
	}
}
