package deploy_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// curves holds the values of a process's metrics for each minute of an hour, in the notation of promtool.
type curves map[string]string

// bridgeWith returns the metrics of an active bridge.
func bridgeWith(more curves) curves {
	all := curves{"up": "1x60", "tidegate_active": "1x60", "tidegate_build_info": "1x60"}
	maps.Copy(all, more)
	return all
}

// hour is what the processes of a source export, and the alerts that it must raise, in alphabetical order.
type hour struct {
	bridge, other curves
	want          string
}

func checkHours(t *testing.T, hours map[string]hour) {
	t.Helper()
	run := ruleRun{rules: shippedRules(t), inputEvery: time.Minute, evaluateEvery: time.Minute, length: time.Hour}
	for name, h := range hours {
		for instance, metrics := range map[string]curves{"bridge": bridgeWith(h.bridge), "other": h.other} {
			for metric, values := range metrics {
				run.input = append(run.input, object{"series": metric + `{job="` + name + `",instance="` + instance + `"}`, "values": values})
			}
		}
	}

	raised := map[string][]string{}
	for _, alert := range run.ask(t, `count_over_time(ALERTS{alertstate="firing"}[1d])`) {
		name := alert.labels["job"]
		raised[name] = append(raised[name], strings.TrimPrefix(alert.labels["alertname"], "Tidegate"))
	}
	for name, h := range hours {
		slices.Sort(raised[name])
		if got := strings.Join(raised[name], " "); got != h.want {
			t.Errorf("%s: got %q, want %q", name, got, h.want)
		}
	}
}

const (
	parkedMetric      = "tidegate_parked_rows"
	storedMetric      = "outbox_rows_relayed_total"
	unpublishedMetric = "outbox_unpublished_rows"
)

func TestParkingPagesIfItGoesOnAndNothingIsStored(t *testing.T) {
	t.Parallel()
	const warns, pages = "RowsParked", "RowsParked Standstill"
	checkHours(t, map[string]hour{
		"every row":         {bridge: curves{parkedMetric: "0+30x60", storedMetric: "5x60"}, want: pages},
		"from the start":    {bridge: curves{parkedMetric: "0+30x60"}, want: pages},
		"every rare row":    {bridge: curves{parkedMetric: "0x5 1x20 2x20 3x20", storedMetric: "5x60"}, want: pages},
		"behind polled":     {bridge: curves{parkedMetric: "0 3x60", unpublishedMetric: "0+5x60", storedMetric: "5x60"}, want: pages},
		"others flow":       {bridge: curves{parkedMetric: "0+1x60", storedMetric: "5+1x60"}, want: warns},
		"another stores":    {bridge: curves{parkedMetric: "0+1x60"}, other: bridgeWith(curves{storedMetric: "5+1x60"}), want: warns},
		"a burst, and calm": {bridge: curves{parkedMetric: "0x5 20 40x60", storedMetric: "5x60"}, want: warns},
		"a first is stored": {bridge: curves{parkedMetric: "0+1x8 8x60", storedMetric: "_x10 1x50"}, want: warns},
		"discarded in time": {bridge: curves{parkedMetric: "0+1x8 1x60"}, want: warns},
	})
}

func TestOldRowsPageOnlyIfTheyHaveWaited(t *testing.T) {
	t.Parallel()
	const age, waited = "outbox_oldest_unpublished_age_seconds", "tidegate_unpublished_wait_seconds"
	const pages = "OldestUnpublished OldestUnpublishedLong"
	checkHours(t, map[string]hour{
		"backdated":           {bridge: curves{age: "7200x60", waited: "10x60", storedMetric: "0+99x60"}},
		"backdated and stuck": {bridge: curves{age: "7200+60x60", waited: "10+60x60", storedMetric: "0+99x60"}, want: pages},
		"always behind":       {bridge: curves{age: "7200x60", storedMetric: "0+99x60"}, want: pages},
	})
}

func TestOnlyRestartsOfABridgePage(t *testing.T) {
	t.Parallel()
	const started = "process_start_time_seconds"
	const thrice = "0x4 1x2 2x2 3x60"
	process := func(starts string) curves {
		return curves{"up": "1x60", "tidegate_build_info": "1x60", started: starts}
	}
	checkHours(t, map[string]hour{
		"three deployments": {other: process(thrice)},
		"a restart loop":    {other: process("0+1x60"), want: "RestartLoop"},
		"a second bridge":   {other: bridgeWith(process("0+1x60")), want: "Restarting"},
	})
}

func TestMonitorOfAPolledSourceHidesNoPageAndAddsNone(t *testing.T) {
	t.Parallel()
	const look, ends = "tidegate_guard_last_look_timestamp_seconds", "1x9 stale"
	monitor := curves{"up": "1x60", "tidegate_build_info": "1x60", look: "0+60x60"}
	switched := curves{"tidegate_slot_own": ends, "tidegate_slot_active": ends, "tidegate_slot_wal_status": ends}
	maps.Copy(switched, monitor)

	checkHours(t, map[string]hour{
		"quiet":        {bridge: curves{unpublishedMetric: "0x60"}, other: monitor},
		"had a slot":   {bridge: curves{unpublishedMetric: "0x60"}, other: switched},
		"bridge down":  {bridge: curves{"up": "1x9 0x50", "tidegate_active": ends}, other: monitor, want: "BridgeDown"},
		"rows wait":    {bridge: curves{"outbox_oldest_unpublished_age_seconds": "0+60x60"}, other: monitor, want: "OldestUnpublished Standstill"},
		"monitor down": {other: curves{"up": "1x9 0x50", look: "0+60x9 stale"}, want: "MonitorGone"},
	})
}
