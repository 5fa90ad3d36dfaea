// Package chart_test renders the Helm chart and validates the result as strictly as the API server does. The manifests in
// deploy/kubernetes are the rendered chart. The package is a module of its own, so that users of tidegate do not depend on Helm
// and the Kubernetes API.
package chart_test

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
)

var update = flag.Bool("update", false, "write deploy/kubernetes")

// render returns the manifests that the chart has with these values, by the path of their template. Empty ones are left out.
func render(t *testing.T, values string) map[string]string {
	t.Helper()
	manifests, err := tryRender(t, values)
	if err != nil {
		t.Fatal(err)
	}
	return manifests
}

// tryRender is render for values that the schema or the templates may refuse.
func tryRender(t *testing.T, values string) (map[string]string, error) {
	t.Helper()
	return renderChart(t, load(t), values)
}

func load(t *testing.T) *chartv2.Chart {
	t.Helper()
	chart, err := loader.LoadDir("../../deploy/helm")
	if err != nil {
		t.Fatal(err)
	}
	return chart
}

// renderChart is tryRender for a chart that the test has changed.
func renderChart(t *testing.T, chart *chartv2.Chart, values string) (map[string]string, error) {
	t.Helper()
	given, err := common.ReadValues([]byte(values))
	if err != nil {
		t.Fatal(err)
	}
	all, err := util.ToRenderValues(chart, given, common.ReleaseOptions{Name: "tidegate", Namespace: "default", IsInstall: true}, nil)
	if err != nil {
		return nil, err
	}
	rendered, err := engine.Render(chart, all)
	if err != nil {
		return nil, err
	}
	manifests := map[string]string{}
	for path, text := range rendered {
		if text = strings.TrimSpace(text); text != "" {
			manifests[strings.TrimPrefix(path, "tidegate/templates/")] = text + "\n"
		}
	}
	return manifests, nil
}

// TestManifestsAreTheRenderedChart compares deploy/kubernetes with the chart. The configuration there is a file of its own.
func TestManifestsAreTheRenderedChart(t *testing.T) {
	const folder = "../../deploy/kubernetes"
	notRendered := []string{"kustomization.yaml", "monitoring/kustomization.yaml", "tidegate.yaml"}
	manifests := render(t, "{config: null, monitor: {alertSecret: tidegate-alerts}, maintain: {enabled: true}, alerts: {enabled: true}, "+shipping+"}")
	for path, want := range manifests {
		file := filepath.Join(folder, path)
		want = "# Rendered from deploy/helm/templates/" + path + "\n" + want
		if *update {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s is stale (%v): run go -C test/chart test -update", file, err)
		}
	}
	err := fs.WalkDir(os.DirFS(folder), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && manifests[path] == "" && !slices.Contains(notRendered, path) {
			t.Errorf("%s/%s is not in the chart: delete it", folder, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestChartRendersWhatKubernetesAccepts(t *testing.T) {
	if err := monitoringv1.AddToScheme(scheme.Scheme); err != nil {
		t.Fatal(err)
	}
	strict := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	usual := []string{
		"ConfigMap tidegate", "Deployment tidegate", "Deployment tidegate-exec", "Deployment tidegate-monitor", "NetworkPolicy tidegate",
		"PodDisruptionBudget tidegate", "Service tidegate", "Service tidegate-monitor",
	}
	without := func(names ...string) []string {
		return slices.DeleteFunc(slices.Clone(usual), func(name string) bool { return slices.Contains(names, name) })
	}
	for name, c := range map[string]struct {
		values   string
		objects  []string
		contains string
	}{
		"defaults":    {"", usual, "name: OUTBOX"},
		"polling":     {"config: {source: {kind: poll}}", without("Deployment tidegate-monitor", "Service tidegate-monitor"), "kind: poll"},
		"chat":        {"monitor: {alertSecret: a}", usual, "key: notify-url"},
		"no monitor":  {"monitor: {enabled: false}", without("Deployment tidegate-monitor", "Service tidegate-monitor"), ""},
		"maintenance": {"maintain: {enabled: true}", append(without(), "Deployment tidegate-maintain", "Service tidegate-maintain"), "secretName: tidegate-maintain"},
		"consumers": {
			"consumers: [{name: a, to: 'http://a', secret: a}, {name: b, to: 'http://b', secret: b}]",
			append(without(), "Deployment tidegate-deliver-a", "Service tidegate-deliver-a", "Deployment tidegate-deliver-b", "Service tidegate-deliver-b"), "",
		},
		"consumer with credentials in config": {
			"{config: {nats: {token: a}}, " + shipping + "}",
			append(without(), "Deployment tidegate-deliver-shipping", "Service tidegate-deliver-shipping", "ConfigMap tidegate-deliver-shipping"), "",
		},
		"existing secret": {"secret: other", usual, "secretName: other"},
		"existing config": {"config: null", without("ConfigMap tidegate"), ""},
		"alerts": {
			"alerts: {enabled: true, labels: {release: prometheus}}", append(without(), "PrometheusRule tidegate", "ServiceMonitor tidegate"),
			`"release":"prometheus"`,
		},
		"replaced fields": {"pod: {automountServiceAccountToken: true, securityContext: {runAsUser: 7}, topologySpreadConstraints: []}", usual, "runAsUser: 7"},
		"sidecar": {
			"{pod: {containers: [{name: token, image: a}], volumes: [{name: shared, emptyDir: {}}]}, volumeMounts: [{name: shared, mountPath: /t}]}", usual,
			"name: shared\n        - image: a\n          name: token\n      volumes:",
		},
		"no policy":                  {"networkPolicy: {enabled: false}", without("NetworkPolicy tidegate"), ""},
		"no budget":                  {"podDisruptionBudget: {enabled: false}", without("PodDisruptionBudget tidegate"), ""},
		"new account":                {"serviceAccount: {create: true, annotations: {role: a}}", append(without(), "ServiceAccount tidegate"), "role: a"},
		"existing account":           {"serviceAccount: {name: a}", usual, "serviceAccountName: a"},
		"annotations without config": {"{config: null, podAnnotations: {checksum/config: a}}", without("ConfigMap tidegate"), `"checksum/config": "a"`},
		"small resources":            {"monitor: {resources: {limits: {memory: 77Mi}}}", usual, "memory: 77Mi"},
		"common values":              {commonValues, usual, ""},
		"fields of pods":             {"pod: {imagePullSecrets: [{name: registry}]}", usual, "imagePullSecrets"},
	} {
		t.Run(name, func(t *testing.T) {
			var objects []string
			var all strings.Builder
			for path, text := range render(t, c.values) {
				all.WriteString(text)
				for document := range strings.SplitSeq(text, "\n---\n") {
					object, kind, err := strict.Decode([]byte(document), nil, nil)
					if err != nil {
						t.Errorf("%s: %v\n%s", path, err, document)
						continue
					}
					about, err := meta.Accessor(object)
					if err != nil {
						t.Fatal(err)
					}
					objects = append(objects, kind.Kind+" "+about.GetName())
				}
			}
			slices.Sort(objects)
			slices.Sort(c.objects)
			if !slices.Equal(objects, c.objects) {
				t.Errorf("the chart has %v, want %v", objects, c.objects)
			}
			if !strings.Contains(all.String(), c.contains) {
				t.Errorf("the manifests do not contain %q", c.contains)
			}
		})
	}
}

// TestExecPodIsTheBridgesPodWithoutTheBridge also checks that no installation or upgrade starts it, and that neither the bridge's service
// nor its disruption budget counts it.
func TestExecPodIsTheBridgesPodWithoutTheBridge(t *testing.T) {
	manifests := render(t, "{image: a/b:1, secret: other, resources: {limits: {memory: 1Gi}}, pod: {serviceAccountName: c}, config: {source: {kind: poll}}}")
	var bridge, exec appsv1.Deployment
	for path, into := range map[string]*appsv1.Deployment{"bridge.yaml": &bridge, "exec.yaml": &exec} {
		document, _, _ := strings.Cut(manifests[path], "\n---\n")
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode([]byte(document), nil, into); err != nil {
			t.Fatal(err)
		}
	}
	if exec.Spec.Replicas == nil || *exec.Spec.Replicas != 0 || reflect.DeepEqual(exec.Spec.Template.Labels, bridge.Spec.Template.Labels) {
		t.Errorf("want no replicas, and labels of its own:\n%s", manifests["exec.yaml"])
	}
	got, want := exec.Spec.Template.Spec, bridge.Spec.Template.Spec
	want.TopologySpreadConstraints = got.TopologySpreadConstraints
	c := &want.Containers[0]
	c.Args, c.Ports, c.LivenessProbe, c.ReadinessProbe = got.Containers[0].Args, nil, nil, nil
	c.Env[0].Value = "tidegate:9464"
	c.Env[1] = corev1.EnvVar{Name: "TIDEGATE_CONFIG", Value: "/etc/tidegate/tidegate.yaml"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the pod is\n%v\nwant\n%v", &got, &want)
	}
	if _, from, _ := strings.Cut(manifests["networkpolicy.yaml"], "from:"); !strings.Contains(from, "name: tidegate-exec}") {
		t.Error("the network policy does not let tidegate status ask the bridge")
	}
}

func TestChartAddsNoDefaultThatExcludesAGivenKey(t *testing.T) {
	const (
		outbox = `outboxes: [{table: public.outbox}]`
		tables = `tables: [{table: public.piers, columns: []}]`
		only   = `outboxes: [{table: a.b, only: {dead_at: null, queue: [a, null]}}]`
		nats   = `nats: {url: "nats://nats:4222"}`
	)
	for given, want := range map[string]string{
		"http: {listen: a}":                  outbox + ", http: {listen: a}, " + nats,
		tables:                               tables + ", " + nats,
		tables + ", " + outbox:               tables + ", " + outbox + ", " + nats,
		tables + ", outboxes: null":          tables + ", " + nats,
		tables + ", outboxes: []":            tables + ", outboxes: [], " + nats,
		only:                                 only + ", " + nats,
		"nats: {url_file: /a}":               outbox + ", nats: {url_file: /a}",
		"nats: {context: a}":                 outbox + ", nats: {context: a}",
		"nats: {context: a, url: null}":      outbox + ", nats: {context: a}",
		"nats: {context: a, url: given}":     outbox + ", nats: {context: a, url: given}",
		"nats: null":                         outbox,
		"nats: null, slot: {failover: on}":   outbox + `, slot: {failover: "on"}`,
		"nats: null, slot: {failover: auto}": outbox + ", slot: {failover: auto}",
	} {
		_, text, _ := strings.Cut(render(t, "config: {"+given+"}")["config.yaml"], "tidegate.yaml: |\n")
		got, err := common.ReadValues([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		wanted, err := common.ReadValues([]byte("{source: {name: app, kind: wal}, streams: [{name: OUTBOX}], " + want + "}"))
		if err != nil || !reflect.DeepEqual(got, wanted) {
			t.Errorf("%s: got %v, want %v (%v)", given, got, wanted, err)
		}
	}
}
