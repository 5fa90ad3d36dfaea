//go:build upgrade

package upgrade_test

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const maxMessage = 2000 // bytes

// insert writes an event with a payload of about this many bytes to each outbox of events.
func (s *installation) insert(aggregate, eventType string, bytes int) {
	s.Helper()
	for _, table := range s.events {
		s.exec("INSERT INTO "+table+` (aggregate_type, aggregate_id, event_type, payload)
			VALUES ('order', $1, $2, jsonb_build_object('größe', repeat('x', $3)))`, aggregate, eventType, bytes)
	}
}

// park lets the running bridge park a row of each aggregate in each outbox of events, with a row waiting behind it.
func (s *installation) park(aggregates ...string) {
	s.Helper()
	s.limitMessages(maxMessage)
	for _, aggregate := range aggregates {
		switch {
		case aggregate == withoutValues:
			s.insert(aggregate, "large", 100_000)
		case strings.HasPrefix(aggregate, "discard"):
			s.insert(aggregate, unwanted, maxMessage)
		default:
			s.insert(aggregate, "large", maxMessage)
		}
		s.insert(aggregate, "changed", 1)
	}
	testkit.Eventually(s, timeout, func() bool {
		return len(s.listed(s.old, "parked", aggregates...)) == len(aggregates)*len(s.events)
	}, "rows of %v are parked", aggregates)
}

const parkedFeature = "3"

// parkFeature lets the running bridge park an event of a feature. Nothing else may be published meanwhile.
func (s *installation) parkFeature() {
	s.Helper()
	s.limitMessages(100)
	s.exec("INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (" + parkedFeature + ", 1, 'surveyed')")
	testkit.Eventually(s, timeout, func() bool { return len(s.listed(s.old, "parked", parkedFeature)) == 1 }, "a feature's event is parked")
	s.limitMessages(-1)
}

// resolve runs a subcommand of parked for each parked row of an aggregate.
func (s *installation) resolve(p *testkit.Program, aggregate string, args ...string) {
	s.Helper()
	rows := s.listed(p, "parked", aggregate)
	if len(rows) == 0 {
		s.Fatalf("no row of aggregate %s is parked", aggregate)
	}
	for _, r := range rows {
		s.command(p, slices.Concat([]string{"parked"}, args, []string{r.ref()})...)
	}
}

func (s *installation) retry(p *testkit.Program, aggregate string) {
	s.Helper()
	s.resolve(p, aggregate, "retry", "--timeout=1m")
}

func (s *installation) discard(p *testkit.Program, aggregate string) {
	s.Helper()
	s.resolve(p, aggregate, "discard", "--yes", "--timeout=1m")
}

// leaveRequests removes the cause of the parked rows, and leaves the release's requests for the next bridge.
func (s *installation) leaveRequests() {
	s.Helper()
	s.limitMessages(-1)
	s.resolve(s.old, retryRequested, "retry", s.from.noWait)
	s.resolve(s.old, discardRequested, "discard", "--yes", s.from.noWait)
}

// rememberListed notes what the release lists. check fails unless today's program lists the same rows in the same order. More rows may
// wait behind them by then.
func (s *installation) rememberListed() (check func()) {
	s.Helper()
	list := func(p *testkit.Program, waiting string) []parkedRow {
		return slices.Concat(
			s.listed(p, "discarded", discardedBefore),
			s.listed(p, "parked", retried, discarded, withoutValues, parkedFeature),
			s.listed(p, waiting, retried, discarded, parkedFeature),
		)
	}
	before := list(s.old, s.from.waiting)
	return func() {
		s.Helper()
		if now := list(s.today, "waiting"); len(now) < len(before) || !slices.Equal(now[:len(before)], before) {
			s.Errorf("today's program lists\n%v\n%s listed\n%v", now, s.from.commit, before)
		}
	}
}
