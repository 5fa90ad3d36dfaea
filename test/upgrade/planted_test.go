package upgrade_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func plantedSystem(t testing.TB, p planted.System) *system {
	return &system{TB: t, url: p.URL, js: p.JS, tables: []audit.Table{p.Table}, undated: true}
}

func TestOracleOfAnUpgradeFails(t *testing.T) {
	p, row := planted.New(t), planted.Row
	compare := func(t testing.TB) {
		s := plantedSystem(t, p)
		s.awaitAllUnlessStalled(time.Millisecond, "stream", s.messages)
	}
	p.CheckComparison(t, compare)

	p.Store(t, stream, row(1), row(2), row(3), planted.With(row(3), event.HeaderMsgID, "app/public.outbox/3@17"))
	testkit.CheckOracle(t, "duplicates 1,", compare) // under the ids of two formats

	p.Store(t, stream, row(1), row(2), row(3))
	testkit.Exec(t, p.URL, "UPDATE outbox SET event_type = $1 WHERE seq = 2", unwanted)
	testkit.CheckOracle(t, "extra 1,", compare) // a discarded row
}

func TestOracleOfReleasedBodiesFails(t *testing.T) {
	p := planted.New(t)
	released := func(body string) *nats.Msg {
		m := planted.With(planted.Row(1), event.HeaderLate, event.LateParked)
		m.Data = []byte(body)
		return m
	}
	for reason, m := range map[string]*nats.Msg{"": released("1"), "has the body": released("null"), "no message .* was released": planted.Row(1)} {
		p.Store(t, stream, m)
		testkit.CheckOracle(t, reason, func(t testing.TB) { plantedSystem(t, p).checkLateBodies("public.outbox") })
	}
}
