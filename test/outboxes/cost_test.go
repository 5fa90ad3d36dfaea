package outboxes_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const (
	fewOld, fewNew = 20_000, 600
	// slack is for the reads of the planner.
	slack = 1000
	// mostPerRow keeps a large fixed cost from hiding how the rest grows.
	mostPerRow = 12
)

// TestReadsFollowTheWork draws a table, its other indexes and its statistics. It counts the rows and index entries that each job makes PostgreSQL
// read: with ten times the backlog at most twelve times as many, and with ten times the old rows at most twice as many.
func TestReadsFollowTheWork(t *testing.T) {
	t.Parallel()
	for seed := range uint64(36) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed >= 2 {
				testkit.Long(t)
			}
			t.Parallel()
			checkReads(t, newLived(t, seed, fewOld), newLived(t, seed, 10*fewOld))
		})
	}
}

func checkReads(t *testing.T, young, old *lived) {
	base := young.costs(fewNew)
	if base["publish"] < fewNew || base["count"] < fewNew {
		t.Errorf("the reads were not counted: %v", base)
	}
	t.Log(base)
	young.wantAtMost(12, base, 10*fewNew)
	old.wantAtMost(2, base, fewNew)

	if reads := young.costOfDeleting(); reads > 4*young.numbered {
		t.Errorf("maintain reads %d times for %d rows", reads, young.numbered)
	}
}

// wantAtMost compares the costs of a backlog with a multiple of others. While one poller waits for a core, its snapshot makes the others read dead
// index entries again. That only adds reads, so the best of three runs counts.
func (l *lived) wantAtMost(times int, base map[string]int, backlog int) {
	left := maps.Clone(base)
	for attempt := 0; attempt < 3 && len(left) > 0; attempt++ {
		got := l.costs(backlog)
		l.Log(got)
		if backlog > fewNew { // A starting bridge counts what is left of the backlog: all of it, or nothing.
			got["publish"] -= got["count"]
		}
		maps.DeleteFunc(left, func(job string, reads int) bool { return got[job] <= min(times*reads, reads+mostPerRow*backlog)+slack })
	}
	if len(left) > 0 {
		l.Errorf("more than %d times the reads of %v", times, left)
	}
}

// costs writes a backlog while no bridge runs, and returns the reads of each job.
func (l *lived) costs(backlog int) map[string]int {
	l.analyzeIf("idle")
	l.write(backlog, false)
	l.analyzeIf("fresh")

	all := map[string]int{"count": l.readsOf(func() { l.countBacklog(backlog) }), "publish": l.readsOf(func() { l.publish(backlog) })}
	if l.env["TIDEGATE_RETENTION_KEEP"] != "" {
		all["maintain"] = l.readsOf(func() { l.command("maintain", "--postgres-url", l.url) })
	}
	return all
}

// costOfDeleting returns the reads of a maintenance for which the old rows are old enough.
func (l *lived) costOfDeleting() int {
	if l.env["TIDEGATE_RETENTION_KEEP"] == "" {
		return 0
	}
	l.env["TIDEGATE_RETENTION_KEEP"], l.env["TIDEGATE_RETENTION_BATCH"] = "480h", "500"
	return l.readsOf(func() { l.command("maintain", "--postgres-url", l.url) })
}

func (l *lived) analyzeIf(statistics string) {
	if l.statistics == statistics {
		testkit.Exec(l, l.url, "VACUUM (ANALYZE, INDEX_CLEANUP ON) "+l.table.Quoted())
	}
}

// readsOf returns what a job has read of all tables. A session reports that before it ends.
func (l *lived) readsOf(job func()) int {
	conn := testkit.Connect(l, l.url)
	defer conn.Close(l.Context())
	number := func(query string) (n int) {
		if err := conn.QueryRow(l.Context(), query).Scan(&n); err != nil {
			l.Fatal(err)
		}
		return n
	}
	soFar := func() int {
		const endOthers = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
		testkit.Eventually(l, patience, func() bool { return number(endOthers) == 0 }, "all sessions have ended")
		return number("SELECT sum(pg_stat_get_tuples_returned(oid))::bigint FROM pg_class WHERE relnamespace::regnamespace::text !~ '^pg_'")
	}

	before := soFar()
	job()
	return soFar() - before
}

func (l *lived) countBacklog(want int) {
	type counted struct{ Backlog struct{ Rows int } }
	var status struct {
		counted
		Slot counted
	}
	_, out := testkit.Binary(l).Run(l, patience, l.call("status", "--json"))
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&status); err != nil || status.Backlog.Rows+status.Slot.Backlog.Rows < want {
		l.Errorf("status does not count %d rows: %s", want, out)
	}
}

// publish runs a bridge until a backlog is stored, and with a slot also verified.
func (l *lived) publish(backlog int) {
	l.written += backlog
	bridge := testkit.Binary(l).Start(l, l.call("run"))
	bridge.WaitReady(l, patience)
	js := l.nats.JetStream(l)
	testkit.Eventually(l, patience, func() bool {
		stream, err := js.Stream(l.Context(), "OUTBOX")
		if err != nil || stream.CachedInfo().State.Msgs < uint64(l.written) {
			return false
		}
		return l.polls || l.evidence(bridge).Rows >= l.written
	}, "%d rows are published and verified", l.written)
	l.stop(bridge)
}
