package tenants_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func TestOracleNoticesWrongRows(t *testing.T) {
	s := planted.New(t)
	s.CheckComparison(t, func(t testing.TB) {
		h := &history{TB: t, System: s.System}
		for number := 1; number <= 3; number++ {
			h.rows = append(h.rows, row{table: "public.outbox", aggregate: "a", id: planted.Row(number).Header.Get(event.HeaderMsgID)})
		}
		h.checkRows()
	})
}

// plantedWait begins the wait for the row "waiting". Its history has a polling instance that does nothing, a locked outbox and a backlog.
func plantedWait(t testing.TB, s planted.System) *waiting {
	idle := &instance{Process: testkit.Command(t, nil, "sleep", "600"), begun: true}
	h := &history{
		TB: t, System: s.System, plan: plan{mode: env.Mark, tenants: 3}, instances: []*instance{idle},
		begun: []trouble{{exclusiveLock, 0}, {backlog, 1}}, stream: &arrivals{sequence: map[string]int{}},
	}
	return h.beginWait([]row{{table: tableOf(2), id: "waiting"}})
}

func TestOracleNoticesLongWaits(t *testing.T) {
	const tooLong = "have waited for"
	s := planted.New(t)
	holder, waiter := testkit.Connect(t, s.URL), testkit.Connect(t, s.URL)
	s.PG, s.Role = testkit.SharedPostgres(t), &leastprivilege.Role{Name: waiter.Config().User}
	if _, err := holder.Exec(t.Context(), "BEGIN; LOCK outbox"); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name, reason string
		planted      wait
		stored       bool
	}{
		{"a short wait", "", wait{requests: 100, lockTimeouts: 3, overtakers: 100}, true},
		{"pass after pass", tooLong, wait{requests: 10_000}, false},
		{"one try of the lock after the other", tooLong, wait{lockTimeouts: 20}, false},
		{"the whole backlog first", tooLong, wait{overtakers: backlogRows}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				waited := plantedWait(t, s)
				waited.instances[0].requests.Add(int64(c.planted.requests))
				for range c.planted.lockTimeouts {
					waiter.Exec(t.Context(), "SET lock_timeout = 1; SELECT FROM outbox")
				}
				for range c.planted.overtakers {
					waited.stream.add("app/t1.outbox/1")
				}
				if c.stored {
					waited.stream.add("waiting")
				}
				waited.await()
			})
		})
	}

	t.Run("a wait for the lock without a limit", func(t *testing.T) {
		answer := waiter.PgConn().Exec(t.Context(), "SET lock_timeout = 0; SELECT FROM outbox")
		defer answer.Close()
		defer holder.Exec(t.Context(), "COMMIT")
		testkit.CheckOracle(t, "blocked by a lock", func(t testing.TB) {
			waited := plantedWait(t, s)
			waited.blockedFor = 0
			waited.await()
		})
	})
}

func TestOracleNoticesWrongStatements(t *testing.T) {
	status := func(output string) func(testing.TB) {
		return func(t testing.TB) {
			(&history{TB: t, begun: []trouble{{shareLock, 1}, {backlog, 2}}}).checkStatus(output)
		}
	}
	exit := func(code int, lastWords string) func(testing.TB) {
		return func(t testing.TB) { checkExit(t, code, lastWords, 7, "t1.outbox") }
	}
	for _, c := range []struct {
		name, reason string
		oracle       func(testing.TB)
	}{
		{"the locked table", "", status("another session locks t1.outbox")},
		{"another table", "does not say", status("another session locks t11.outbox")},
		{"no lock", "does not say", status("t1.outbox has 1 pending row")},
		{"the documented exit", "", exit(7, "t1.outbox does not exist")},
		{"a quiet exit", "with code 0", exit(0, "t1.outbox does not exist")},
		{"an exit that blames another table", "does not name", exit(7, "t0.outbox does not exist")},
	} {
		t.Run(c.name, func(t *testing.T) { testkit.CheckOracle(t, c.reason, c.oracle) })
	}
}

func TestOracleNoticesWrongDepartures(t *testing.T) {
	rows := func(stored ...string) func(testing.TB) {
		return func(t testing.TB) {
			h := &history{TB: t, stream: &arrivals{sequence: map[string]int{}}, rows: []row{{id: "first", mayBeLost: true}, {id: "second", mayBeLost: true}}}
			for _, id := range stored {
				h.stream.add(id)
			}
			if lacking := h.stream.lacking(h.expected()); len(lacking) > 0 {
				t.Errorf("%s is missing", lacking[0].id)
			}
		}
	}
	geometry := func(status string, unplaced ...int) func(testing.TB) {
		return func(t testing.TB) {
			h := &history{TB: t, stream: &arrivals{}, rows: []row{{table: tableOf(1), id: "a"}}}
			h.stream.geometry.Store("a", status)
			(&farewell{history: h, drawn: departures{geometry: map[int]string{1: "lookup"}}, unplaced: unplaced}).checkGeometries()
		}
	}
	errorOf := func(table string) func(testing.TB) {
		return func(t testing.TB) {
			(&farewell{history: &history{TB: t}, suspects: []int{1}}).checkLog(`{"level":"ERROR","msg":"outbox is stopped","table":"` + table + `"}`)
		}
	}
	for _, c := range []struct {
		name, reason string
		oracle       func(testing.TB)
	}{
		{"the last row is lost with its table", "", rows("first")},
		{"a row is passed over", "first is missing", rows("second")},
		{"a geometry after a drop", "", geometry("ok", 1)},
		{"no geometry after a drop", "the geometry of", geometry("missing", 1)},
		{"no geometry of a remaining tenant", "the geometry of", geometry("missing", 2)},
		{"an error of the tenant that has left", "", errorOf("t1.outbox")},
		{"an error of another", "remaining tenant", errorOf("t2.outbox")},
	} {
		t.Run(c.name, func(t *testing.T) { testkit.CheckOracle(t, c.reason, c.oracle) })
	}
}
