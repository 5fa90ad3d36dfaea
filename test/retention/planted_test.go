package retention_test

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

// plantedHistory returns a history whose ledger has these entries, from number 1 on. The table has the rows 1 to 3.
func plantedHistory(t testing.TB, s planted.System, entries ...entry) *history {
	table := &outbox{name: "outbox", pending: "'NEW'"}
	h := &history{TB: t, System: s.System, tables: []*outbox{table}, joined: []*outbox{table}, ledger: map[int]*entry{}, conn: s.NATS.Connect(t)}
	for i, e := range entries {
		e.table, e.status = table, table.pending
		h.ledger[i+1] = &e
	}
	var err error
	if h.messages, err = h.conn.SubscribeSync("outbox.>"); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestOracleOfDeletionsFails(t *testing.T) {
	s := planted.New(t)
	for name, c := range map[string]struct {
		deleted   entry
		published int
		reason    string
	}{
		"stored":         {entry{}, 4, ""},
		"done before":    {entry{doneBefore: true}, 1, ""},
		"left out":       {entry{leftOut: true}, 1, ""},
		"deleted unsent": {entry{}, 1, "row 4 .* was deleted and never published"},
		"invented":       {entry{stored: true}, 9, "^message "},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				h := plantedHistory(t, s, entry{}, entry{}, entry{}, c.deleted)
				if err := h.conn.PublishMsg(planted.Row(c.published)); err != nil {
					t.Fatal(err)
				}
				h.checkDeleted()
			})
		})
	}
}

func TestOracleOfAgreementFails(t *testing.T) {
	s := planted.New(t)
	s.Mode = env.Mark
	testkit.Exec(t, s.URL, "ALTER TABLE outbox ADD status text")
	for name, c := range map[string]struct {
		row            entry
		output, reason string
	}{
		"stored":                    {entry{stored: true}, `PUBLISHED "deleted_rows": 1`, ""},
		"stored, called missing":    {entry{stored: true}, "MISSING", "explain calls the stored row 1 MISSING"},
		"unsent":                    {entry{}, "UNKNOWN tidegate recover", ""},
		"unsent, called published":  {entry{}, "PUBLISHED tidegate recover", "explain calls the unpublished row 1 PUBLISHED"},
		"unsent, without advice":    {entry{}, "WAITING", "explain calls the unpublished row 1 WAITING"},
		"unsent, counted to delete": {entry{}, `UNKNOWN tidegate recover "deleted_rows": 1`, "maintain would delete 1 rows too many"},
	} {
		t.Run(name, func(t *testing.T) {
			s.Program = testkit.Printing(t, 0, c.output)
			testkit.CheckOracle(t, c.reason, func(t testing.TB) { plantedHistory(t, s, c.row).checkAgreement() })
		})
	}
}

// plantedRoutine returns a history that has written the events 1 to 4. The first and the last are of one aggregate.
func plantedRoutine(t testing.TB, s planted.System) *routine {
	r := &routine{history: &history{TB: t, System: s.System}, scenario: &scenario{layout: ownLayout}, settings: settings{"streams[].name": env.Stream}}
	r.app.written, r.app.renamed = 4, map[string]string{"table": "outbox", "created_at": "seq"}
	return r
}

func TestOracleOfTheJournalFails(t *testing.T) {
	s, row := planted.New(t), planted.Row
	late := func(n int, why string) *nats.Msg { return planted.With(row(n), event.HeaderLate, why) }
	renamed := planted.With(row(2), event.HeaderMsgID, "another")
	all := []*nats.Msg{row(1), row(2), row(3), row(4)}
	for name, c := range map[string]struct {
		first   []*nats.Msg
		lost    bool        // the stream then loses these
		again   []*nats.Msg // come after that
		repeats int
		newIDs  bool
		reason  string
	}{
		"right":                          {first: all},
		"lost":                           {first: []*nats.Msg{row(1), row(3), row(4)}, reason: "not stored"},
		"invented":                       {first: []*nats.Msg{row(9)}, reason: "is of no event"},
		"reordered":                      {first: []*nats.Msg{row(4), row(1)}, reason: "event 1 is stored after event 4"},
		"reordered by the first start":   {first: []*nats.Msg{late(4, event.LateInitial), late(1, event.LateInitial)}, reason: "event 1 is stored after event 4"},
		"reordered by a repair":          {first: []*nats.Msg{row(2), row(3), row(4), late(1, event.LateRepair)}},
		"repeated, unannounced":          {first: all, lost: true, again: all, reason: "event 1 .* which no plan has announced"},
		"repeated, announced":            {first: all, lost: true, again: all, repeats: 4},
		"repeated, more than announced":  {first: all, lost: true, again: all, repeats: 3, reason: "event 4 .* which no plan has announced"},
		"held twice":                     {first: append(all, row(2)), repeats: 1, reason: "holds event 2 twice"},
		"under another id":               {first: append(all, renamed), reason: "event 2 is stored as .* and as another"},
		"under another id, in a repeat":  {first: all, lost: true, again: []*nats.Msg{renamed}, repeats: 1, reason: "event 2 is stored as"},
		"under another id, as announced": {first: all, lost: true, again: []*nats.Msg{row(1), renamed, row(3), row(4)}, repeats: 4, newIDs: true},
		"not restored":                   {first: all, lost: true, again: all[:3], repeats: 4, reason: `the events \[4\] are not restored`},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				r := plantedRoutine(t, s)
				r.repeats, r.newIDs = c.repeats, c.newIDs
				s.Store(t, env.Stream, c.first...)
				if r.readStream(); c.lost {
					r.loseStream()
					s.Store(t, env.Stream, c.again...)
				}
				if r.unstored(4) > 0 {
					t.Fatal("not stored")
				}
				r.wantRestored([]int{1, 2, 3, 4})
			})
		})
	}
	t.Run("pushed out", func(t *testing.T) {
		if err := s.Store(t, env.Stream, all...).Purge(t.Context(), jetstream.WithPurgeKeep(1)); err != nil {
			t.Fatal(err)
		}
		testkit.CheckOracle(t, "pushed out unread", func(t testing.TB) { plantedRoutine(t, s).readStream() })
	})
}

func TestOracleOfCostsFails(t *testing.T) {
	s := planted.New(t)
	noticed := func(r *routine) { r.wantIncidentNoticed() }
	deletable := func(r *routine) { r.wantDryRunToCount(func() int { return 3 }) }
	for _, c := range []struct {
		oracle         func(*routine)
		code           int
		output, reason string
	}{
		{(*routine).wantVerified, 0, `{"tables": [{"done_before": 20}]}`, ""},
		{(*routine).wantVerified, 0, `{"tables": [{"done_before": 21}]}`, "verify ends with 0"},
		{(*routine).wantVerified, 3, `{"tables": [{}]}`, "verify ends with 3"},
		{(*routine).wantHealthy, 0, `{"unsent": [{}]}`, "status ends with 0: .*unsent"},
		{(*routine).wantNothingRecovered, 0, `{"happened": [{"kind": "rows_unproven"}]}`, ""},
		{(*routine).wantNothingRecovered, 0, `{"happened": [{"kind": "slot_lost"}]}`, "slot_lost"},
		{(*routine).wantNothingRecovered, 0, `{"published": 1}`, "published"},
		{(*routine).wantNothingRecovered, 3, `{}`, "recover --yes ends with 3"},
		{noticed, 3, `{"happened": [{"kind": "slot_lost"}]}`, ""},
		{noticed, 0, `{"happened": [{"kind": "slot_lost"}]}`, "the incident is not noticed"},
		{noticed, 3, `{"happened": [{"kind": "rows_unproven"}]}`, "the incident is not noticed"},
		{deletable, 0, `{"outboxes": [{"deleted_rows": 3}]}`, ""},
		{deletable, 0, `{"outboxes": [{"deleted_rows": 2}]}`, "3 rows have their message"},
		{func(r *routine) { r.wantMaintainToDelete(4, 9) }, 0, `{}`, ""},
		{func(r *routine) { r.wantMaintainToDelete(3, 9) }, 0, `{}`, `the published rows \[3\] stay`},
	} {
		s.Program = testkit.Printing(t, c.code, c.output)
		testkit.CheckOracle(t, c.reason, func(t testing.TB) { c.oracle(plantedRoutine(t, s)) })
	}
}
