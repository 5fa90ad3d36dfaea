package consumers_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// plantedActor returns a consumer of the events "1" and "2", which has applied some.
func plantedActor(t testing.TB, effects ...string) *actor {
	h := &history{system: &system{TB: t}}
	for _, id := range []string{"1", "2"} {
		h.events = append(h.events, &jetstream.RawStreamMsg{Header: nats.Header{"Tidegate-Id": {id}, "Tidegate-Aggregate-Type": {"a"}}})
	}
	return &actor{history: h, ledger: ledger{types: aggregateTypes}, effects: effects}
}

func TestOracleOfEffectsFails(t *testing.T) {
	for reason, effects := range map[string][]string{"": {"1", "2"}, `lacks \[0\]`: {"2"}, "applied 1 events twice": {"1", "2", "1"}} {
		testkit.CheckOracle(t, reason, func(t testing.TB) {
			if missing := plantedActor(t, effects...).missing(); len(missing) > 0 {
				t.Errorf("lacks %v", missing)
			}
		})
	}
}

func TestOracleOfJudgementsFails(t *testing.T) {
	fired := func(questions ...string) answers {
		all := answers{}
		for _, q := range questions {
			all[q] = []string{"SomeAlert"}
		}
		return all
	}
	none, alert, page := fired(), fired("alerts", "lasting alert"), fired("alerts", "lasting alert", "pages", "lasting page")
	current, behind, lost, refusing, resting := plantedActor(t, "1", "2"), plantedActor(t), plantedActor(t), plantedActor(t), plantedActor(t)
	lost.expired, refusing.refused, resting.fault = true, "1", paused
	for name, c := range map[string]struct {
		actor *actor
		level string
		fired answers
		met   bool
	}{
		"current":                      {current, "ok", none, true},
		"current, not listed":          {current, "", none, false},
		"current, false alert":         {current, "ok", alert, false},
		"current, called critical":     {current, "critical", none, false},
		"paused, false alert":          {resting, "warn", alert, false},
		"behind":                       {behind, "warn", alert, true},
		"behind, false page":           {behind, "warn", page, false},
		"behind, called critical":      {behind, "critical", alert, false},
		"loss":                         {lost, "critical", page, true},
		"loss, only a warning":         {lost, "warn", page, false},
		"loss, no page":                {lost, "critical", alert, false},
		"loss, a page that ends":       {lost, "critical", fired("alerts", "pages"), false},
		"given up":                     {refusing, "warn", alert, true},
		"given up, called fine":        {refusing, "ok", alert, false},
		"given up, an alert that ends": {refusing, "warn", fired("alerts"), false},
	} {
		if want, met := c.actor.deserves(c.level, c.fired); met != c.met {
			t.Errorf("%s: %q is met: %v", name, want, met)
		}
	}
}

func TestOracleOfClaimsFails(t *testing.T) {
	at := time.Unix(1, 0)
	for _, c := range []struct {
		truth truth
		claim claim
		want  string
	}{
		{truth{behind: 2}, claim{Level: "ok", Behind: 2, Waiting: 2, OldestWaiting: at}, ""},
		{truth{lost: 2, filtered: true}, claim{Level: "warn", Dropped: 3}, ""},
		{truth{}, claim{}, "it is not listed"},
		{truth{lost: 1}, claim{Level: "ok"}, "a loss is called OK"},
		{truth{skipped: 1}, claim{Level: "ok"}, "a loss is called OK"},
		{truth{behind: 1}, claim{Level: "warn", Failing: 1}, "healthy events are called failed"},
		{truth{}, claim{Level: "warn", Dropped: 1}, "a loss is invented"},
		{truth{behind: 2}, claim{Level: "ok", Waiting: 2}, "behind is wrong"},
		{truth{failed: 1}, claim{Level: "warn", Failing: 2}, "failing is wrong"},
		{truth{lost: 2}, claim{Level: "critical", Lost: true, Dropped: 4}, "the loss is wrong"},
		{truth{behind: 2}, claim{Level: "ok", Behind: 2, Waiting: 2}, "the age is wrong"},
		{truth{behind: 2}, claim{Level: "ok", Behind: 2, Waiting: 2, OldestWaiting: at, OldestUnread: at}, "events in the table are said to expire"},
		{truth{lost: 2}, claim{Level: "warn", Lost: true, Dropped: 2}, "the level is wrong"},
		{truth{warning: "Order"}, claim{Level: "warn"}, "the mistake is not named"},
	} {
		if got := cmp.Or(c.truth.forbids(c.claim), c.truth.disputes(c.claim)); got != c.want {
			t.Errorf("%+v about %+v: got %q, want %q", c.claim, c.truth, got, c.want)
		}
	}
}
