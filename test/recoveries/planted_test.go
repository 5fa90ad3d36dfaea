package recoveries_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

// outcome is the record of four rows of one aggregate. The last is written after the recovery.
type outcome struct {
	*system
	recovery *recovery
}

func newOutcome(t testing.TB) outcome {
	s := &system{TB: t, record: record{recovered: 3, planned: true}}
	for n := 1; n <= 4; n++ {
		s.rows = append(s.rows, &row{number: n, outbox: plainOutbox, id: fmt.Sprint(n), nature: ordinary, kept: true})
	}
	return outcome{s, newRecovery(true, true)}
}

func messageOf(row int) *nats.Msg {
	m := planted.Row(row)
	m.Data = fmt.Appendf(nil, `{"n": %d}`, row)
	return m
}

func (o outcome) storeMessage(m *nats.Msg) {
	o.note(&jetstream.RawStreamMsg{Sequence: uint64(len(o.messages) + 1), Header: m.Header, Data: m.Data}).held = true
}

func (o outcome) store(rows ...int) { o.storeLate("", rows...) }

func (o outcome) storeLate(late string, rows ...int) {
	for _, n := range rows {
		o.storeMessage(planted.With(messageOf(n), event.HeaderLate, late))
	}
}

// destroy removes the first messages of rows before their time.
func (o outcome) destroy(rows ...int) {
	for _, n := range rows {
		m := o.rows[n-1].messages[0]
		m.held, m.destroyed = false, true
	}
}

func (o outcome) announceLoss(kind string, of outbox) {
	o.recovery.add(&plan{Lost: []announcement{{Kind: kind, Table: of.name, Rows: 1}}})
}

func (o outcome) announceRepeat() {
	o.recovery.add(&plan{Twice: []announcement{{Table: plainOutbox.name, Rows: 1}}})
}

func (o outcome) announceUncounted() {
	o.recovery.add(&plan{Twice: []announcement{{Table: plainOutbox.name}}})
}

// repeatExpired stores all rows, and the first again after its message has expired. It returns the expired message.
func (o outcome) repeatExpired() *message {
	o.store(1, 2, 3, 4)
	o.messages[0].held = false
	o.storeLate(event.LateRepair, 1)
	return o.messages[0]
}

func (o outcome) judge() {
	for _, fault := range o.faults(o.recovery) {
		o.Error(fault)
	}
}

func TestOracleOfTheRecordFails(t *testing.T) {
	const repair = event.LateRepair
	all := []int{1, 2, 3, 4}
	for name, c := range map[string]struct {
		reason string
		plant  func(outcome)
	}{
		"right":                   {"", func(o outcome) { o.store(all...) }},
		"never stored":            {"row 2 .* is in its table, and was never stored", func(o outcome) { o.store(1, 3, 4) }},
		"lost after the recovery": {"row 4 .* was written after the recovery", func(o outcome) { o.store(1, 2, 3) }},
		"never stored, despite an announcement": {"row 2 .* was never stored", func(o outcome) {
			o.store(1, 3, 4)
			o.announceLoss("not_examined", plainOutbox)
		}},
		"destroyed, unannounced": {"row 2 .* has lost its message", func(o outcome) { o.store(all...); o.destroy(2) }},
		"destroyed, announced":   {"", func(o outcome) { o.store(all...); o.destroy(2); o.announceLoss("not_examined", plainOutbox) }},
		"destroyed, more than announced": {"row 3 .* beyond the 1 rows announced", func(o outcome) {
			o.store(all...)
			o.destroy(2, 3)
			o.announceLoss("not_examined", plainOutbox)
		}},
		"deleted unsent, unannounced": {"row 2 .* not in its table, which was not announced", func(o outcome) { o.store(1, 3, 4); o.rows[1].kept = false }},
		"deleted unsent, announced":   {"", func(o outcome) { o.store(1, 3, 4); o.rows[1].kept = false; o.announceLoss("deleted", plainOutbox) }},
		"deleted unsent, announced for another table": {"row 2 .* which was not announced", func(o outcome) {
			o.store(1, 3, 4)
			o.rows[1].kept = false
			o.announceLoss("deleted", quietOutbox)
		}},
		"held twice":            {"holds .*/2 twice", func(o outcome) { o.store(all...); o.storeLate(repair, 2); o.announceRepeat() }},
		"repeated, unannounced": {"1 rows .* again, but 0 were announced", func(o outcome) { o.store(all...); o.destroy(2); o.storeLate(repair, 2) }},
		"repeated, announced":   {"", func(o outcome) { o.store(all...); o.destroy(2); o.storeLate(repair, 2); o.announceRepeat() }},
		"repeated, more than announced": {"2 rows .* again, but 1 were announced", func(o outcome) {
			o.store(all...)
			o.destroy(2, 3)
			o.storeLate(repair, 2, 3)
			o.announceRepeat()
		}},
		"repeated, announced only with --yes": {"1 rows .* again, but 0 were announced", func(o outcome) {
			o.repeatExpired()
			o.recovery.addLosses(&plan{Twice: []announcement{{Table: plainOutbox.name, Rows: 1}}})
		}},
		"recent repeat, announced without a number": {"", func(o outcome) { o.repeatExpired(); o.announceUncounted() }},
		"old repeat, announced without a number": {"1 rows .* again, but 0 were announced", func(o outcome) {
			o.repeatExpired().old = true
			o.announceUncounted()
		}},
		"old repeat, counted": {"", func(o outcome) { o.repeatExpired().old = true; o.announceRepeat() }},
		"skipped":             {"", func(o outcome) { o.rows[0].nature = skipped; o.store(2, 3, 4) }},
		"skipped, but published": {"row 1 .* was published without --all", func(o outcome) {
			o.rows[0].nature = skipped
			o.store(all...)
			o.announceRepeat()
		}},
		"repeated before any plan, after an expiry": {"1 rows .* again, but 0 were announced", func(o outcome) {
			o.planned = false
			o.store(all...)
			o.messages[3].held = false
			o.store(4)
		}},
		"repeated before any plan, after a loss": {"", func(o outcome) { o.planned = false; o.store(all...); o.destroy(4); o.store(4) }},
		"reordered":                              {"gets row 2 .* after row 3", func(o outcome) { o.store(1, 3, 2, 4) }},
		"reordered by a repair":                  {"", func(o outcome) { o.store(1, 3, 4); o.storeLate(repair, 2) }},
		"reordered by parking":                   {"gets row 2 .* after row 4", func(o outcome) { o.store(1, 3, 4); o.storeLate(event.LateParked, 2) }},
		"reordered for a slow consumer": {"missed the destroyed messages gets row 2", func(o outcome) {
			o.store(all...)
			o.destroy(2)
			o.store(2)
			o.announceRepeat()
		}},
		"undone, unannounced": {"holds row 2 .* which the database has lost", func(o outcome) { o.store(all...); o.rows[1].undone = true }},
		"undone, announced": {"", func(o outcome) {
			o.store(all...)
			o.rows[1].undone = true
			o.announceLoss("foreign_events", plainOutbox)
		}},
		"invented": {"is of no committed row", func(o outcome) { o.store(1, 2, 3, 4, 9) }},
		"under another id": {"has the payload of row 4", func(o outcome) {
			o.store(1, 2, 3)
			o.storeMessage(planted.With(messageOf(4), event.HeaderMsgID, "app/public.outbox/5"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				o := newOutcome(t)
				c.plant(o)
				o.judge()
			})
		})
	}
}

func TestOracleOfThePublishedTableFails(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, piersSetup+"INSERT INTO piers VALUES (1, 2)")
	for name, c := range map[string]struct {
		versions  []int
		destroyed bool // the last message
		reason    string
	}{
		"right":     {[]int{1, 2}, false, ""},
		"lost":      {[]int{1}, false, "version:1.* but the table has"},
		"reordered": {[]int{2, 1}, false, "version:1.* but the table has"},
		"destroyed": {[]int{1, 2}, true, "missed the destroyed messages has .*version:1"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				o := newOutcome(t)
				o.System, o.table = &env.System{URL: url}, true
				o.store(1, 2, 3, 4)
				for _, v := range c.versions {
					o.storeMessage(&nats.Msg{
						Header: nats.Header{event.HeaderMsgID: {fmt.Sprint("app/", piers, "/", v)}, event.HeaderAggregateID: {"1"}},
						Data:   fmt.Appendf(nil, `{"properties": {"version": %d}}`, v),
					})
				}
				o.messages[len(o.messages)-1].destroyed = c.destroyed
				o.judge()
			})
		})
	}
}

func TestOracleOfASecondStartFails(t *testing.T) {
	servers := planted.New(t)
	for reason, rows := range map[string][]int{"": {1, 2, 3, 4}, "row 2 .* 0 times": {1, 3, 4}, "row 1 .* 2 times": {1, 2, 3, 4, 1}} {
		var messages []*nats.Msg
		for _, n := range rows {
			messages = append(messages, messageOf(n))
		}
		servers.Store(t, env.Stream, messages...)
		testkit.CheckOracle(t, reason, func(t testing.TB) {
			o := newOutcome(t)
			o.System, o.app.rows = servers.System, o.rows
			o.wantEachOnce()
		})
	}
}

func TestOracleOfTheCommandsFails(t *testing.T) {
	servers := planted.New(t)
	servers.Store(t, env.Stream)
	healthy := func(s *system) { s.wantHealthyPlan("--yes") }
	openGap := func(s *system) {
		bucket, err := s.JS.CreateKeyValue(s.Context(), jetstream.KeyValueConfig{Bucket: parkedRows})
		s.must(err)
		_, err = bucket.PutString(s.Context(), "answer.app.gap", "{}")
		s.must(err)
		s.wantNothingMissing()
	}
	for _, c := range []struct {
		oracle         func(*system)
		code           int
		output, reason string
	}{
		{healthy, 0, `{"done": true}`, ""},
		{healthy, 3, `{}`, "ends with 3 beside a healthy bridge"},
		{healthy, 0, `{"happened": [{"kind": "slot_lost"}]}`, "reports .*slot_lost"},
		{healthy, 0, `{"lost": [{"kind": "not_examined"}]}`, "announces losses of a healthy source"},
		{healthy, 0, `{"published": 1}`, "publishes 1 rows of a healthy source"},
		{(*system).wantNothingToDo, 0, `{}`, ""},
		{(*system).wantNothingToDo, 3, `{}`, "after the recovery, recover ends with 3"},
		{(*system).wantNothingMissing, 0, `{"tables": [{}]}`, ""},
		{(*system).wantNothingMissing, 3, `{"tables": [{"missing": 1}]}`, "verify finds 1 rows"},
		{(*system).wantNothingMissing, 3, `{"tables": [{"left_out": 1}]}`, "1 left out"},
		{openGap, 0, `{}`, "a gap is open"},
	} {
		servers.Program = testkit.Printing(t, c.code, c.output)
		testkit.CheckOracle(t, c.reason, func(t testing.TB) {
			c.oracle(&system{TB: t, System: servers.System, bridges: supervisor{quit: make(chan struct{})}})
		})
	}
}
