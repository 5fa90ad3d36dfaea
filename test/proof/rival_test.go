package proof_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// Each outbox is named after the way in which the settings of a second instance differ from those of the active one.
func TestSettingsOfAnInstanceWithoutTheSlotProveNothing(t *testing.T) {
	t.Parallel()
	const outbox = "{table: public.%s, stream: OUTBOX, only: {aggregate_type: [%s]}, published: {column: status, pending: [%s], done: SENT}}"
	rivals := []struct{ table, types, pending string }{
		{"wider", "order, cart, user", "NEW"},
		{"narrower", "order", "NEW"},
		{"disjoint", "user", "NEW"},
		{"more_pending", "order, cart", "NEW, FAILED"},
	}
	var own, others []string
	var create, insert string
	for _, r := range rivals {
		own = append(own, fmt.Sprintf(outbox, r.table, "order, cart", "NEW"))
		others = append(others, fmt.Sprintf(outbox, r.table, r.types, r.pending))
		create += strings.ReplaceAll(plainTable, "outbox", r.table)
		insert += fmt.Sprintf("INSERT INTO %s (id, aggregate_type, created_at) VALUES ('user', 'user', %s);", r.table, old)
	}
	s := newScene(t, withSlot, create)
	s.outboxes = strings.Join(own, ", ")
	bridge := inprocess.Start(t, s.config())

	s.outboxes = strings.Join(others, ", ")
	rival := unsent.Recorder{Source: s.source(), NATS: s.conn, SQL: testkit.Connect(t, s.url)}
	testkit.Eventually(t, timeout, func() bool {
		cp, err := s.conn.ReadCheckpoint(t.Context(), "app")
		rival.Checkpoint = cp
		return err == nil && cp != nil && cp.Phase == ""
	}, "the first start is complete")
	described, err := rival.Source.Describe(t.Context(), rival.SQL)
	s.must(err)
	s.must(rival.RecordBoundaries(t.Context(), slotlock.None, described)) // as a first start without the start lock does before it asks for the slot
	s.exec(insert)

	want := outboxsql.Selection{Only: map[string][]string{"aggregate_type": {"order", "cart"}}, Column: "status", Pending: []string{"NEW"}, Done: "SENT"}
	store := s.records()
	for _, o := range rival.Source.Outboxes {
		testkit.Eventually(t, 10*time.Second, func() bool {
			stored, err := store.StoredBoundary(t.Context(), o)
			return err == nil && reflect.DeepEqual(stored.Selection, want)
		}, "the boundary of %s has the selection of the active instance", o.Table.Name)
	}
	s.must(bridge.End(t))
	s.awaitFreeSlot()

	_, err = s.maintainer().Run(t.Context()) // with the settings of the second instance
	s.must(err)
	for _, r := range rivals {
		if testkit.Value[int](t, s.url, "SELECT count(*) FROM "+r.table) != 1 {
			t.Errorf("%s has lost the row that the active instance has filtered out", r.table)
		}
	}
}
