package deploy_test

import (
	"maps"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestComposeSetupPublishesAndExportsEveryMetric runs the services of docker-compose.yml, publishes both kinds of events, interrupts NATS, and looks
// for every metric that the rules, the dashboard or docs/metrics.md name. At the end it kills the bridge, and the monitor must report the inactive
// slot.
func TestComposeSetupPublishesAndExportsEveryMetric(t *testing.T) {
	testkit.Long(t)
	in := startCompose(t)
	in.insertEvents(t)
	testkit.Eventually(t, time.Minute, func() bool { return in.bridge.Metric(t, "outbox_rows_relayed_total") == 2 }, "two rows are stored")
	testkit.Eventually(t, 2*time.Minute, func() bool {
		return in.removeExported(t, map[string]bool{"tidegate_verified_timestamp_seconds": true})
	}, "they are verified, which needs NATS")

	in.limitStream(t, 2)
	in.insertEvents(t)
	testkit.Eventually(t, time.Minute, func() bool { return in.bridge.Metric(t, "tidegate_publish_retries_total") > 0 }, "messages are sent again")
	testkit.Eventually(t, time.Minute, func() bool {
		return in.removeExported(t, map[string]bool{"tidegate_problem_cause": true})
	}, "the full stream is named as a cause")
	in.limitStream(t, -1)

	// Some metrics are only exported while something is wrong.
	in.nats.Kill9(t)
	missing := usedMetrics(t)
	maps.Copy(missing, documentedMetrics(t))
	maps.DeleteFunc(missing, func(name string, _ bool) bool { return strings.HasPrefix(name, "tidegate_maintain") }) // exported by tidegate maintain
	for _, name := range []string{"tidegate_table_state", "tidegate_table_copy_rows", "tidegate_table_copy_estimated_rows"} {
		delete(missing, name) // one series for each published table, and this set-up has none
	}
	maps.DeleteFunc(missing, func(name string, _ bool) bool { // this set-up has no consumer: see test/consumers
		return strings.HasPrefix(name, "tidegate_consumer") || strings.HasPrefix(name, "tidegate_inbox") || strings.HasPrefix(name, "tidegate_deliver")
	})
	delete(missing, "tidegate_restriction") // an outage of NATS is a problem, and no restriction
	delete(missing, "tidegate_unsent_rows") // this set-up has no such rows
	delete(missing, "tidegate_unverified_rows_total")
	delete(missing, "tidegate_problem_cause") // seen above

	// Only a poller exports this, as TestRecordedIncidentsAreFresh shows.
	delete(missing, "tidegate_unpublished_wait_seconds")

	// These depend on the role and on the version of PostgreSQL.
	delete(missing, "tidegate_slot_spill_files_bytes")
	delete(missing, "tidegate_slot_spill_written_bytes")
	testkit.Eventually(t, time.Minute, func() bool { return in.removeExported(t, missing) }, "every metric is exported; missing: %v", missing)
	in.nats.Start(t)
	testkit.Eventually(t, time.Minute, func() bool { return in.bridge.Metric(t, "outbox_rows_relayed_total") == 4 }, "four rows are stored")

	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		if status, body := in.bridge.Get(t, path); status != http.StatusOK {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}

	in.bridge.Kill(t)
	testkit.Eventually(t, time.Minute, func() bool { return in.monitor.Metric(t, "tidegate_slot_cause", `cause="bridge_down"`) == 1 },
		"the monitor reports that the bridge is down")
	for name, want := range map[string]float64{"tidegate_slot_active": 0, "tidegate_build_info": 1, "tidegate_slot_level": 1} {
		if got := in.monitor.Metric(t, name); got != want {
			t.Errorf("the monitor exports %s %v, want %v", name, got, want)
		}
	}
	if _, scrape := in.monitor.Get(t, "/metrics"); !strings.Contains(scrape, "\ntidegate_slot_retained_bytes{") || strings.Contains(scrape, "\ntidegate_active ") {
		t.Errorf("the monitor does not export the retained WAL, or exports metrics of a bridge:\n%s", scrape)
	}
}

// limitStream lets the stream reject new messages once it holds that many. -1 removes the limit.
func (in *composeSetup) limitStream(t *testing.T, messages int64) {
	t.Helper()
	js := in.nats.JetStream(t)
	stream, err := js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	c := stream.CachedInfo().Config
	c.MaxMsgs, c.Discard = messages, jetstream.DiscardNew
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// insertEvents commits one event of each kind.
func (in *composeSetup) insertEvents(t *testing.T) {
	t.Helper()
	testkit.Exec(t, in.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'OrderPlaced', '{}')`)
	testkit.Exec(t, in.url, `WITH f AS (INSERT INTO features (geom, version) VALUES (ST_SetSRID(ST_MakePoint(13.4, 52.5), 4326), 1) RETURNING id)
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, 1, 'created' FROM f`)
}

var (
	metricName      = regexp.MustCompile(`\b(?:tidegate|outbox|process)_[a-z_]+[a-z]\b`)
	histogramSuffix = regexp.MustCompile(`_(?:bucket|sum|count)$`)
)

// usedMetrics returns every metric that a rule or the dashboard uses.
func usedMetrics(t *testing.T) map[string]bool {
	t.Helper()
	used := map[string]bool{}
	add := func(expression string) {
		for _, name := range metricName.FindAllString(expression, -1) {
			used[histogramSuffix.ReplaceAllString(name, "")] = true
		}
	}
	for _, group := range document[ruleFile](t, "deploy/"+rulesFile).Groups {
		for _, rule := range group.Rules {
			add(rule.Expr)
		}
	}
	for _, m := range regexp.MustCompile(`"(?:expr|query|definition)": "(.*)"`).FindAllStringSubmatch(read(t, "deploy/grafana/tidegate.json"), -1) {
		add(m[1])
	}
	if len(used) < 25 {
		t.Fatalf("found %d metrics: the regular expressions no longer find them", len(used))
	}
	return used
}

// documentedMetrics returns the metrics of docs/metrics.md, which is generated from the registry.
func documentedMetrics(t *testing.T) map[string]bool {
	t.Helper()
	documented := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\|").FindAllStringSubmatch(read(t, "docs/metrics.md"), -1) {
		documented[m[1]] = true
	}
	return documented
}

func TestRulesAndDashboardUseMetricsThatExist(t *testing.T) {
	documented := documentedMetrics(t)
	for name := range usedMetrics(t) {
		if !documented[name] && !strings.HasPrefix(name, "process_") { // process_ metrics come from the Prometheus client
			t.Errorf("there is no metric %s", name)
		}
	}
}

// removeExported removes from missing the metrics that the bridge exports now, and reports whether none is left.
func (in *composeSetup) removeExported(t *testing.T, missing map[string]bool) bool {
	t.Helper()
	_, scrape := in.bridge.Get(t, "/metrics")
	for name := range missing {
		if regexp.MustCompile(`(?m)^` + name + `(?:_bucket|_sum|_count)?[{ ]`).MatchString(scrape) {
			delete(missing, name)
		}
	}
	return len(missing) == 0
}
