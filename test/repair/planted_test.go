package repair_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func TestOracleOfARepairFails(t *testing.T) {
	s := planted.New(t)
	s.CheckComparison(t, func(t testing.TB) { wantEachRowOnce(t, s.System) })
}

func TestOracleOfAChangedMappingFails(t *testing.T) {
	s, row := planted.New(t), planted.Row
	for reason, messages := range map[string][]*nats.Msg{
		"":                          {row(1), row(2)},
		"event 2 is stored 0 times": {row(1)},
		"event 2 is stored 2 times": {row(1), row(2), planted.With(row(2), "Nats-Msg-Id", "another")},
	} {
		s.Store(t, env.Stream, messages...)
		testkit.CheckOracle(t, reason, func(t testing.TB) {
			(&changing{System: s.System, t: t, written: 2, streams: []string{env.Stream}}).requireEachOnce()
		})
	}
}
