package chart_test

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/yaml"
)

const commonValues = `
image: {repository: "a:5000/b", tag: "1.10", pullPolicy: Always}
imagePullSecrets: [{name: registry}]
podLabels: {team: "1", removed: null}
podAnnotations: {a/b: "x: \"{{ y }}\"\n# z", removed: null}
nodeSelector: {pool: a}
tolerations: [{key: a, operator: Exists, tolerationSeconds: 31536000}]
affinity: {nodeAffinity: {}}
priorityClassName: high
topologySpreadConstraints: [{maxSkew: 2, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
serviceAccount: {name: account}
podSecurityContext: {runAsUser: 1000680000, runAsGroup: null, runAsNonRoot: false}
securityContext: {readOnlyRootFilesystem: false}
extraEnv: [{name: TIDEGATE_LOG_FORMAT, value: text}]
extraEnvFrom: [{secretRef: {name: more}}]
volumes: [{name: one, emptyDir: {}}]
pod: {volumes: [{name: two, emptyDir: {}}], priorityClassName: high}
`

// parse reads YAML that a test expects.
func parse[T any](t *testing.T, text string) (parsed T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(text), &parsed); err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestCommonValuesReachEveryPod(t *testing.T) {
	const optional = "maintain: {enabled: true}\n" + shipping
	plain, changed := render(t, optional), render(t, commonValues+optional)
	for _, path := range append(slices.Clone(deployments), "deliver.yaml") {
		var want, got appsv1.Deployment
		decode(t, plain[path], &want)
		decode(t, changed[path], &got)
		pod := &want.Spec.Template
		pod.Labels["team"] = "1"
		pod.Annotations["a/b"] = "x: \"{{ y }}\"\n# z"
		container, volumes, grace := pod.Spec.Containers[0], pod.Spec.Volumes, pod.Spec.TerminationGracePeriodSeconds
		pod.Spec = parse[corev1.PodSpec](t, `
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: [{name: registry}]
nodeSelector: {pool: a}
tolerations: [{key: a, operator: Exists, tolerationSeconds: 31536000}]
affinity: {nodeAffinity: {}}
priorityClassName: high
topologySpreadConstraints:
  - {maxSkew: 2, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app.kubernetes.io/name: `+want.Name+`}}}
serviceAccountName: account
securityContext: {runAsUser: 1000680000, runAsNonRoot: false, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
volumes: [{name: two, emptyDir: {}}, {name: one, emptyDir: {}}]`)
		pod.Spec.Volumes = append(volumes, pod.Spec.Volumes...)
		pod.Spec.TerminationGracePeriodSeconds = grace
		container.Image, container.ImagePullPolicy = "a:5000/b:1.10", corev1.PullAlways
		container.SecurityContext.ReadOnlyRootFilesystem = new(false)
		container.Env = slices.DeleteFunc(container.Env, func(e corev1.EnvVar) bool { return e.Name == "TIDEGATE_LOG_FORMAT" })
		container.Env = append(container.Env, corev1.EnvVar{Name: "TIDEGATE_LOG_FORMAT", Value: "text"})
		container.EnvFrom = parse[[]corev1.EnvFromSource](t, "[{secretRef: {name: more}}]")
		pod.Spec.Containers = []corev1.Container{container}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s is\n%v\nwant\n%v", path, &got, &want)
		}
	}
}

func TestImageIsAReferenceOrItsParts(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	for _, c := range []struct{ appVersion, image, want string }{
		{"", "{}", "tidegate:local"},
		{"1.2.3+dirty", "{repository: a/b}", "a/b:1.2.3_dirty"},
		{"1.2.3", "a/b:1", "a/b:1"},
		{"1.2.3", "{tag: v2}", "tidegate:v2"},
		{"1.2.3", "{tag: v2, digest: '" + digest + "'}", "tidegate@" + digest},
	} {
		chart := load(t)
		chart.Metadata.AppVersion = c.appVersion
		manifests, err := renderChart(t, chart, "image: "+c.image)
		if !strings.Contains(manifests["bridge.yaml"], " image: "+c.want+"\n") {
			t.Errorf("%+v: got %v\n%s", c, err, manifests["bridge.yaml"])
		}
	}
}

func TestNetworkPolicyAdmitsWhatTheValuesName(t *testing.T) {
	const (
		own        = `{podSelector: {matchLabels: {app.kubernetes.io/name: tidegate-monitor}}}, {podSelector: {matchLabels: {app.kubernetes.io/name: tidegate-exec}}}`
		prometheus = `{namespaceSelector: {}, podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}`
		other      = `{namespaceSelector: {matchLabels: {a: b}}}`
		sidecar    = `{ports: [{port: 8080}]}`
	)
	metrics := func(from ...string) string {
		return "{ports: [{port: metrics}], from: [" + strings.Join(from, ", ") + "]}"
	}
	for given, want := range map[string]string{
		"":                                metrics(own, prometheus),
		"from: []":                        metrics(own),
		"from: [" + other + "]":           metrics(own, other),
		"extraIngress: [" + sidecar + "]": metrics(own, prometheus) + ", " + sidecar,
	} {
		var policy networkingv1.NetworkPolicy
		decode(t, render(t, "networkPolicy: {"+given+"}")["networkpolicy.yaml"], &policy)
		if !reflect.DeepEqual(policy.Spec.Ingress, parse[[]networkingv1.NetworkPolicyIngressRule](t, "["+want+"]")) {
			t.Errorf("%s: got %v, want %s", given, policy.Spec.Ingress, want)
		}
	}
}

func TestFullnameOverrideReplacesTheReleasesName(t *testing.T) {
	const values = "maintain: {enabled: true}\nalerts: {enabled: true}\nserviceAccount: {create: true}\nsecret: s\nfullnameOverride: other\n" + shipping
	release := regexp.MustCompile(`(?m)(?:\bname: "?|Name: |value: "|values: \[|, )tidegate(?:-monitor|-exec|-maintain|-deliver-shipping)?(?:[}\],"]|:\d|$)`)
	notNames := strings.NewReplacer("- name: tidegate\n", "", "secretName: tidegate-maintain", "")
	for path, manifest := range render(t, values) {
		manifest, _, _ = strings.Cut(manifest, "groups:") // the alert rules
		if left := release.FindAllString(notNames.Replace(manifest), -1); left != nil || !strings.Contains(manifest, "other") {
			t.Errorf("%s is not renamed: %q", path, left)
		}
	}
}

func TestChartRefusesWhatItWouldIgnore(t *testing.T) {
	for values, want := range map[string]string{
		"alert: {enabled: true}":            "'alert' not allowed",
		"replicaCount: 3":                   "'replicaCount' not allowed",
		"alerts: {enable: true}":            "'enable' not allowed",
		"image: {tags: a}":                  "'tags' not allowed",
		"resources: {limit: {}}":            "'limit' not allowed",
		"securityContext: {fsGroup: 1}":     "'fsGroup' not allowed",
		"networkPolicy: {from: [{pod: a}]}": "'pod' not allowed",
		"networkPolicy: {enabled: 'false'}": "/networkPolicy/enabled",
		"podLabels: {a: 1}":                 "/podLabels/a",
		"image: {repository: 'a/b:1'}":      "/image/repository",
		"image: {repository: null}":         "image.repository: set it",
		"image: {tag: 1.10}":                "put it in quotes",

		"alerts: {enabled: true, disabled: {TidegateSlot: true}}": "there is no alert TidegateSlot",
		"alerts: {enabled: true, thresholds: {walUsed: 0.9}}":     "there is no threshold walUsed. Use one of: walWithoutLimitGiB, walUsedWarning, ",
		"alerts: {thresholds: {walWithoutLimitGiB: 50GiB}}":       "/alerts/thresholds/walWithoutLimitGiB",

		"podLabels: {app.kubernetes.io/name: a}":                         "podLabels: the chart selects",
		"podAnnotations: {tidegate/config: a}":                           "its own annotation tidegate/config",
		"extraEnv: [{name: TIDEGATE_HTTP_LISTEN, value: a}]":             "sets TIDEGATE_HTTP_LISTEN itself",
		"volumes: [{name: tmp, emptyDir: {}}]":                           "its own volume tmp",
		"serviceAccount: {annotations: {a: b}}":                          "set serviceAccount.create",
		"{nodeSelector: {a: b}, pod: {nodeSelector: {a: c}}}":            "pod.nodeSelector and nodeSelector differ",
		"{serviceAccount: {name: a}, pod: {serviceAccountName: b}}":      "pod.serviceAccountName and serviceAccount differ",
		"{podSecurityContext: {fsGroup: 1}, pod: {securityContext: {}}}": "both set",
	} {
		if _, err := tryRender(t, values); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: the error is %v, want %q in it", values, err, want)
		}
	}
}

func TestParentChartCanIncludeTheChart(t *testing.T) {
	parent := &chartv2.Chart{Metadata: &chartv2.Metadata{APIVersion: "v2", Name: "shop", Version: "1.0.0"}}
	parent.AddDependency(load(t))
	manifests, err := renderChart(t, parent, "{global: {a: b}, tidegate: {enabled: true}}")
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range render(t, "") {
		if got := manifests["shop/charts/tidegate/templates/"+path]; got != want {
			t.Errorf("%s is\n%s\nwant\n%s", path, got, want)
		}
	}
}

// TestUpgradeCanReuseTheValuesOfARelease does what helm upgrade --reuse-values does: the former chart's defaults replace the present ones.
func TestUpgradeCanReuseTheValuesOfARelease(t *testing.T) {
	const values = "maintain: {enabled: true}\nalerts: {enabled: true}\n"
	const kept = "config: {streams: [{name: OUTBOX, replicas: 1}]}\n" // a former default, which an existing stream has
	for _, release := range []string{"0.6.0", "0.7.0", "0.8.0", "0.9.0"} {
		released, err := common.ReadValuesFile("testdata/values-" + release + ".yaml")
		if err != nil {
			t.Fatal(err)
		}
		for _, values := range []string{values, values + shipping} {
			chart := load(t)
			chart.Values = released
			got, err := renderChart(t, chart, values)
			if want := render(t, kept+values); !maps.Equal(got, want) {
				t.Errorf("from %s: got %v, %v\nwant %v", release, got, err, want)
			}
		}
	}
}
