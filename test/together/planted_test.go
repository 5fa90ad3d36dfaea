package together_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

// plantedHistory returns a history whose rows are those of planted.Row. The second is like the given one.
func plantedHistory(t testing.TB, s planted.System, p plan, second row, actors ...*actor) *history {
	h := &history{TB: t, System: s.System, plan: p, actors: actors, rows: []*row{{}, &second, {}}}
	for i, r := range h.rows {
		r.id, r.aggregate = planted.Row(i+1).Header.Get(event.HeaderMsgID), "a"
	}
	return h
}

func endedActor(r role, code int, output string) *actor {
	return &actor{role: r, code: code, output: output, began: time.Now(), end: time.Now()}
}

func TestOracleNoticesWrongRows(t *testing.T) {
	s := planted.New(t)
	s.CheckComparison(t, func(t testing.TB) { plantedHistory(t, s, plan{}, row{}).checkRows() })

	without, with := []*nats.Msg{planted.Row(1), planted.Row(3)}, []*nats.Msg{planted.Row(1), planted.Row(2), planted.Row(3)}
	for _, c := range []struct {
		name, reason string
		second       row
		actor        *actor
		messages     []*nats.Msg
	}{
		{"deleted in the gap", "", row{deleted: true, beforeSlot: true}, &actor{}, without},
		{"kept in the gap", "missing 1,", row{beforeSlot: true}, &actor{}, without},
		{"deleted during a replay", "missing 1,", row{deleted: true, unfinished: true}, &actor{}, without},
		{"deleted during a killed replay", "", row{deleted: true, unfinished: true}, &actor{killed: true}, without},
		{"purged and accepted", "", row{purged: true}, endedActor(accepter, 0, ""), without},
		{"purged and not accepted", "missing 1,", row{purged: true}, endedActor(accepter, 2, ""), without},
		{"left out and published", "extra 1,", row{leftOut: true}, &actor{}, with},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.Store(t, env.Stream, c.messages...)
			testkit.CheckOracle(t, c.reason, func(t testing.TB) { plantedHistory(t, s, plan{state: lostSlot}, c.second, c.actor).checkRows() })
		})
	}
}

func TestOracleNoticesFalseStatements(t *testing.T) {
	const noCause, holder = "without a true cause", "another instance holds the slot"
	s := planted.New(t)
	s.Store(t, env.Stream, planted.Row(1), planted.Row(3))
	for _, c := range []struct {
		name, reason string
		actors       []*actor // the last one is checked
	}{
		{"the incident", "", []*actor{endedActor(replica, 4, "it is lost")}},
		{"another incident", noCause, []*actor{endedActor(replica, 6, "it has lost messages")}},
		{"an incident that is over", noCause, []*actor{endedActor(recoverer, 0, ""), endedActor(replica, 4, "it is lost")}},
		{"a holder", "", []*actor{{role: replica}, endedActor(replayer, 2, holder)}},
		{"no holder", noCause, []*actor{endedActor(replica, 4, ""), endedActor(replayer, 2, holder)}},
		{"a replica that does not stand by", noCause, []*actor{{role: replica}, endedActor(replica, 2, holder)}},
		{"another name", "rename", []*actor{{role: replica}, endedActor(recoverer, 3, holder+"; set another source.name")}},
		{"an incomplete recovery", `lacks the rows \[2\]`, []*actor{endedActor(recoverer, 0, "")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				plantedHistory(t, s, plan{state: lostSlot}, row{beforeSlot: true}, c.actors...).checkStatement(c.actors[len(c.actors)-1])
			})
		})
	}
}
