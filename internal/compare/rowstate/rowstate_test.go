package rowstate

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestWhichRulesTheRecordsYield(t *testing.T) {
	type boundary = outboxsql.Boundary
	type rule struct {
		class  Class
		reason string
	}
	some := outboxsql.RowSet{IDs: []string{"7"}}
	attached := func(part outboxsql.Attached) Records {
		return Records{Boundary: boundary{Parts: map[uint32]outboxsql.Attached{1: part}}}
	}
	rewritten := boundary{Withheld: outboxsql.RowSet{XID: 5, Column: "id", UpTo: "7"}, RewrittenBefore: 9}
	lost := boundary{Missing: outboxsql.MissingRows{Ranges: []outboxsql.Range{{}}}}
	mixed := boundary{Parts: map[uint32]outboxsql.Attached{1: {}, 2: {Unsent: true}, 3: {Unsent: true}}}
	several := Records{Parked: "parked", InGap: "certain", Doubtful: "near", Boundary: boundary{AddedOutbox: some, Unproven: some}}
	columns := []event.Column{{Name: "id", TypeOID: pgtype.Int8OID}, {Name: "published_at", TypeOID: pgtype.TimestamptzOID}}
	for _, c := range []struct {
		name    string
		polls   bool
		records Records
		want    []rule
	}{
		{"without a record, a slot has sent every row", false, Records{}, nil},
		{"with polling, a pending row waits unless it is parked", true, Records{Parked: "parked"}, []rule{{NeedsDecision, Parked}, {Waiting, Pending}}},
		{"a partition that was attached empty is sent", false, attached(outboxsql.Attached{}), nil},
		{"one that was attached with rows is not", false, attached(outboxsql.Attached{Unsent: true}), []rule{{NotSent, Attached}}},
		{"nor is one that the walsender ignores", false, attached(outboxsql.Attached{Unsent: true, PassedOver: true}), []rule{{NotSent, PassedOver}}},
		{"a withheld row that is pending was requeued", false, Records{Boundary: boundary{Withheld: some}}, []rule{{NotSent, Requeued}}},
		{"a rewrite may hide a requeue", false, Records{Boundary: rewritten}, []rule{{NotSent, Requeued}, {Unknown, Unproven}}},
		{"the old rows of an added outbox were not sent", false, Records{Boundary: boundary{AddedOutbox: some}}, []rule{{NotSent, Added}}},
		{"a row that verification has not found was not sent", false, Records{Boundary: boundary{Missing: outboxsql.MissingRows{IDs: some.IDs}}}, []rule{{NotSent, Missing}}},
		{"a row that no record covers is unproven", false, Records{Boundary: boundary{Unproven: some}}, []rule{{Unknown, Unproven}}},
		{"a row near a gap is only doubtful", false, Records{Doubtful: "near"}, []rule{{Unknown, Doubtful}}},
		{"a missing row is not in doubt", false, Records{Doubtful: "near", Boundary: lost}, []rule{{NotSent, Missing}, {Unknown, Doubtful}}},
		{"a sent partition hides no other", false, Records{Boundary: mixed}, []rule{{NotSent, Attached}, {NotSent, Attached}}},
		{"knowledge comes before doubt", false, several, []rule{{NeedsDecision, Parked}, {NotSent, Added}, {NotSent, InGap}, {Unknown, Doubtful}, {Unknown, Unproven}}},
	} {
		spec := outboxsql.Spec{Table: &event.Table{Name: "public.outbox"}, Marks: c.polls}
		var got []rule
		for _, r := range Of(outboxsql.Partial(spec, columns), c.records) {
			if r.Reason != UnknownStatus { // every table has these rules
				got = append(got, rule{r.Class, r.Reason})
			}
		}
		// No record matters for a row without an id, or for one of another program.
		want := append([]rule{{NeedsDecision, WithoutID}, {LeftOut, Excluded}}, c.want...)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", c.name, got, want)
		}
	}
}
