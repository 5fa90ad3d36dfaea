package chart_test

import (
	"maps"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	appsv1 "k8s.io/api/apps/v1"
)

func TestOnlyMonitorAndConsumersGetTheirURLsForAlerts(t *testing.T) {
	manifests := render(t, `{monitor: {alertSecret: "1"}, maintain: {enabled: true}, `+shipping+"}")
	for path, want := range map[string]map[string]string{
		"monitor.yaml":  {"TIDEGATE_MONITOR_NOTIFY_URL": "1/notify-url", "TIDEGATE_MONITOR_PING_URL": "1/ping-url"},
		"deliver.yaml":  {"INBOX_NOTIFY_URL": "tidegate-shipping/notify-url", "INBOX_PING_URL": "tidegate-shipping/ping-url"},
		"bridge.yaml":   nil,
		"exec.yaml":     nil,
		"maintain.yaml": nil,
	} {
		var d appsv1.Deployment
		decode(t, manifests[path], &d)
		got := map[string]string{}
		for _, e := range d.Spec.Template.Spec.Containers[0].Env {
			if !strings.HasSuffix(e.Name, "_URL") {
				continue
			}
			from := e.ValueFrom.SecretKeyRef
			got[e.Name] = from.Name + "/" + from.Key
			if from.Optional == nil || !*from.Optional {
				t.Errorf("%s does not start without %s", path, from.Key)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s has %v, want %v", path, got, want)
		}
	}
}

// TestPollingHasAMonitorOnlyOnRequest also uses the defaults of a release, as helm upgrade --reuse-values does.
func TestPollingHasAMonitorOnlyOnRequest(t *testing.T) {
	released, err := common.ReadValuesFile("testdata/values-0.8.0.yaml")
	if err != nil {
		t.Fatal(err)
	}

	const polls = "config: {source: {kind: poll}}\n"
	for values, want := range map[string]bool{
		polls:                                  false,
		polls + "monitor: {enabled: true}":     false,
		polls + "alerts: {enabled: true}":      false,
		polls + "monitor: {withPolling: true}": true,
		polls + "monitor: {alertSecret: a}":    true,

		polls + "monitor: {alertSecret: a, enabled: false}":            false,
		"config: {source: {kind: poll}, monitor: {interval: 1m}}":      false,
		"config: {source: {kind: poll}, monitor: {ping_url_file: /a}}": true,
	} {
		for _, defaults := range []map[string]any{load(t).Values, released} {
			chart := load(t)
			chart.Values = defaults
			manifests, err := renderChart(t, chart, values)
			if got := manifests["monitor.yaml"] != ""; err != nil || got != want {
				t.Errorf("%s: has a monitor: %v, want %v (%v)", values, got, want, err)
			}
		}
	}
}

func TestURLsForAlertsStayOutOfDeployments(t *testing.T) {
	for _, key := range []string{"notify_url", "ping_url"} {
		for path, text := range render(t, "{config: {monitor: {"+key+": 'https://chat.example/s3cret'}}, "+shipping+"}") {
			if path != "config.yaml" && strings.Contains(text, "s3cret") {
				t.Errorf("%s shows %s", path, key)
			}
		}
	}

	withFlag := func(flag string) string {
		return "consumers: [{name: a, to: 'http://a', secret: a, flags: ['" + flag + "']}]"
	}
	render(t, withFlag("--notify-url=@/shared/url"))
	for values, advice := range map[string]string{
		withFlag("--notify-url=https://chat.example/s3cret"):             "key notify-url",
		withFlag("--ping-url=https://chat.example/s3cret"):               "key ping-url",
		"extraEnv: [{name: TIDEGATE_MONITOR_NOTIFY_URL, value: s3cret}]": "monitor.alertSecret",
		"extraEnv: [{name: INBOX_PING_URL, value: s3cret}]":              "consumer's secret",
	} {
		if _, err := tryRender(t, values); err == nil || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want a refusal with %q and without the URL", values, err, advice)
		}
	}
}
