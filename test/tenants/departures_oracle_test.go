package tenants_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// await waits for a condition. No instance may end meanwhile.
func (f *farewell) await(condition func() bool, what string) {
	f.Helper()
	left := func() int {
		if f.wantRunning(); condition() {
			return 0
		}
		return 1
	}
	if !testkit.Drained(timeout, left) {
		f.Fatalf("not within %v: %s\n%s", timeout, what, f.complaints())
	}
}

// awaitSome waits until one of the rows is stored, if there are any.
func (f *farewell) awaitSome(rows []row) {
	f.await(func() bool { return len(rows) == 0 || len(f.stream.lacking(rows)) < len(rows) }, "a row is stored")
}

// complaints returns the problems and restrictions that the instances report, one in a line.
func (f *farewell) complaints() string {
	var all strings.Builder
	for _, i := range f.instances {
		testkit.Eventually(f, timeout, func() bool { return i.hasBegun() || i.hasEnded() }, "%s begins", i)
		f.wantRunning()
		var readiness health.Readiness
		_, text := i.Get(f, "/readyz")
		f.must(json.Unmarshal([]byte(text), &readiness))
		for _, p := range slices.Concat(readiness.Problems, readiness.Degraded) {
			fmt.Fprintf(&all, "%s: %s\n", p.What, p.Why)
		}
	}
	return all.String()
}

// awaitNamed waits until the bridge reports the outbox of a tenant.
func (f *farewell) awaitNamed(tenant int) {
	f.Helper()
	f.await(func() bool { return strings.Contains(f.complaints(), tableOf(tenant)) }, "the bridge names "+tableOf(tenant))
}

// checkLog fails if a bridge has logged an error of a tenant to which nothing has happened.
func (f *farewell) checkLog(log string) {
	for line := range strings.Lines(log) {
		var entry struct{ Level, Table string }
		if json.Unmarshal([]byte(line), &entry) != nil || entry.Level != "ERROR" || entry.Table == "" {
			continue
		}
		if !slices.ContainsFunc(f.suspects, func(tenant int) bool { return entry.Table == tableOf(tenant) || entry.Table == featuresOf(tenant) }) {
			f.Errorf("a remaining tenant has an error: %s", line)
		}
	}
}

// checkGeometries fails if a feature's event lacks its geometry, even if its tenant has left.
func (f *farewell) checkGeometries() {
	for tenant := range f.drawn.geometry {
		for _, r := range f.rows {
			status, stored := f.stream.geometryOf(r.id)
			if r.table == tableOf(tenant) && stored && status != "ok" {
				f.Errorf("the geometry of %s is %q", r.id, status)
				return
			}
		}
	}
}
