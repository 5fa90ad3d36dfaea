package chart_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
)

// shipping is the consumer of deploy/kubernetes/deliver.yaml.
const shipping = "consumers: [{name: shipping, to: 'http://shipping:8080/events', secret: tidegate-shipping, flags: [--create-tables, --subjects=outbox.order.*]}]"

func selects(t *testing.T, selector *metav1.LabelSelector, of map[string]string) bool {
	t.Helper()
	s, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		t.Fatal(err)
	}
	return s.Matches(labels.Set(of))
}

func TestEachConsumerHasItsOwnValues(t *testing.T) {
	manifests := render(t, `
consumers:
  - {name: a, to: "http://a/x?y=$(Z)&w", secret: "1", flags: ["--subjects=a.*,$b.>", "--health-path=/\"#: ["], replicas: 0, resources: {limits: {memory: 1Gi}}}
  - {name: b, to: "https://b", secret: two, flags: ["--header=A: b, c", --header=@/etc/tidegate-secrets/headers]}`)
	var a, b appsv1.Deployment
	decode(t, manifests["deliver.yaml"], &a, &corev1.Service{}, &b)

	for _, c := range []struct {
		got            appsv1.Deployment
		args           []string
		secret, memory string
		replicas       int32
	}{
		{a, []string{"a", "--to=http://a/x?y=$$(Z)&w", "--subjects=a.*,$$b.>", `--health-path=/"#: [`}, "1", "1Gi", 0},
		{b, []string{"b", "--to=https://b", "--header=A: b, c", "--header=@/etc/tidegate-secrets/headers"}, "two", "256Mi", 1},
	} {
		pod := c.got.Spec.Template.Spec
		container := pod.Containers[0]
		if want := slices.Concat([]string{"deliver"}, c.args, []string{"--config", "/etc/tidegate/tidegate.yaml"}); !slices.Equal(container.Args, want) {
			t.Errorf("the arguments are %q, want %q", container.Args, want)
		}
		if *c.got.Spec.Replicas != c.replicas || container.Resources.Limits.Memory().String() != c.memory {
			t.Errorf("%s has %d replicas with %v", c.got.Name, *c.got.Spec.Replicas, container.Resources)
		}
		token := parse[corev1.EnvVar](t, fmt.Sprintf("{name: INBOX_TOKEN, valueFrom: {secretKeyRef: {name: %q, key: token, optional: true}}}", c.secret))
		if pod.Volumes[1].Secret.SecretName != c.secret || !reflect.DeepEqual(container.Env[len(container.Env)-1], token) {
			t.Errorf("%s does not take the URL and the token from the secret %s: %v", c.got.Name, c.secret, &pod)
		}
		if container.LivenessProbe.HTTPGet.Path != "/livez" || container.ReadinessProbe.HTTPGet.Path != "/readyz" {
			t.Errorf("%s has other probes: %v", c.got.Name, &container)
		}
	}
}

func TestAConsumerIsScrapedAndProtectedButIsNoBridge(t *testing.T) {
	manifests := render(t, "alerts: {enabled: true}\npodLabels: {team: a}\n"+shipping)
	var consumer, bridge appsv1.Deployment
	var service, bridges corev1.Service
	var budget policyv1.PodDisruptionBudget
	var policy networkingv1.NetworkPolicy
	decode(t, manifests["deliver.yaml"], &consumer, &service)
	decode(t, manifests["bridge.yaml"], &bridge, &bridges)
	decode(t, manifests["poddisruptionbudget.yaml"], &budget)
	decode(t, manifests["networkpolicy.yaml"], &policy)
	pod := consumer.Spec.Template.Labels

	for name, selector := range map[string]*metav1.LabelSelector{
		"Deployment": bridge.Spec.Selector,
		"service":    {MatchLabels: bridges.Spec.Selector},
		"budget":     budget.Spec.Selector,
		"spreading":  bridge.Spec.Template.Spec.TopologySpreadConstraints[0].LabelSelector,
	} {
		if selects(t, selector, pod) {
			t.Errorf("the bridge's %s selects the consumer", name)
		}
	}
	if !selects(t, &policy.Spec.PodSelector, pod) || policy.Spec.Ingress[0].Ports[0].Port.StrVal != consumer.Spec.Template.Spec.Containers[0].Ports[0].Name {
		t.Errorf("the policy does not cover the consumer's port: %v", &policy.Spec)
	}

	scrape := parse[monitoringv1.ServiceMonitor](t, manifests["monitoring/servicemonitor.yaml"]).Spec
	found := selects(t, &scrape.Selector, service.Labels) && selects(t, &metav1.LabelSelector{MatchLabels: service.Spec.Selector}, pod)
	if !found || service.Spec.Ports[0].Name != scrape.Endpoints[0].Port {
		t.Errorf("the consumer is not scraped: %v", &service)
	}
}

func TestAConsumerChangesNoOtherObjectButThePolicy(t *testing.T) {
	const values = "maintain: {enabled: true}\nalerts: {enabled: true}\nconfig: {postgres: {password_file: /a}}\nextraEnv: [{name: TIDEGATE_POSTGRES_PASSWORD}]\n"
	with, without := render(t, values+shipping), render(t, values)
	delete(with, "deliver.yaml")
	with["networkpolicy.yaml"] = strings.Replace(with["networkpolicy.yaml"], ", tidegate-deliver-shipping", "", 1)
	if !maps.Equal(with, without) {
		t.Errorf("got %v\nwant %v", with, without)
	}
}

// TestAConsumerDoesNotGetTheBridgesLogin checks what would replace the password in the consumer's URL.
func TestAConsumerDoesNotGetTheBridgesLogin(t *testing.T) {
	const env = "extraEnv: [{name: TIDEGATE_POSTGRES_PASSWORD, value: bridges}, {name: TIDEGATE_NATS_USER, value: shared}]\n"
	for _, nats := range []string{"creds_file: /a", "token: hidden"} {
		manifest := render(t, env+"config: {postgres: {password: bridges}, log: {level: debug}, nats: {"+nats+"}}\n"+shipping)["deliver.yaml"]
		if strings.Contains(manifest, "bridges") || !strings.Contains(manifest, "shared") {
			t.Errorf("want only the login to NATS:\n%s", manifest)
		}

		var d appsv1.Deployment
		decode(t, manifest, &d)
		file := d.Spec.Template.Annotations["tidegate/config"]
		if strings.Contains(nats, "hidden") {
			var own corev1.ConfigMap
			decode(t, manifest, &d, &corev1.Service{}, &own)
			if file != "" || d.Spec.Template.Spec.Volumes[0].ConfigMap.Name != own.Name {
				t.Errorf("want the token only in a ConfigMap of the consumer:\n%s", manifest)
			}
			file = own.Data["tidegate.yaml"]
		}
		want := "{log: {level: debug}, outboxes: [], streams: [{name: OUTBOX}], nats: {url: 'nats://nats:4222', " + nats + "}}"
		if !reflect.DeepEqual(parse[map[string]any](t, file), parse[map[string]any](t, want)) {
			t.Errorf("the configuration is\n%s\nwant %s", file, want)
		}
	}
}

// TestAConsumerKeepsANameThatKubernetesRefuses matters for a consumer that began elsewhere: under a new name, it would get every event again.
func TestAConsumerKeepsANameThatKubernetesRefuses(t *testing.T) {
	long := strings.Repeat("a", 46)
	taken := map[string]bool{}
	for _, name := range []string{"order-mail", "order_mail", "Order.Mail", "mail-", "größe", "123", long, long + "a", long + "b"} {
		manifests := render(t, fmt.Sprintf("consumers: [{name: %q, to: 'http://a', secret: a}]", name))
		var d appsv1.Deployment
		var policy networkingv1.NetworkPolicy
		decode(t, manifests["deliver.yaml"], &d)
		decode(t, manifests["networkpolicy.yaml"], &policy)

		if faults := validation.IsDNS1035Label(d.Name); faults != nil || taken[d.Name] {
			t.Errorf("%s: the name %s is taken or invalid: %v", name, d.Name, faults)
		}
		taken[d.Name] = true
		if got := d.Spec.Template.Spec.Containers[0].Args[1]; got != name || !selects(t, &policy.Spec.PodSelector, d.Spec.Template.Labels) {
			t.Errorf("%s runs as %s, or the policy does not select it", name, got)
		}
	}
}

func TestAConsumersTimeToStopCanBeRaised(t *testing.T) {
	var d appsv1.Deployment
	manifest := render(t, "pod: {terminationGracePeriodSeconds: 90}\n"+shipping)["deliver.yaml"]
	decode(t, manifest, &d)
	if *d.Spec.Template.Spec.TerminationGracePeriodSeconds != 90 || strings.Count(manifest, "terminationGrace") != 1 {
		t.Errorf("want 90 seconds, once:\n%s", manifest)
	}
}

func TestChartRefusesAWrongConsumer(t *testing.T) {
	const valid = "name: a, to: 'http://a', secret: a"
	for consumers, want := range map[string]string{
		"[{name: a, to: 'http://a'}]":                                  "missing property 'secret'",
		"[{name: a, to: 'a:8080', secret: a}]":                         "/consumers/0/to",
		"[{name: a, to: 'http://u:p@a', secret: a}]":                   "/consumers/0/to",
		"[{name: '', to: 'http://a', secret: a}]":                      "/consumers/0/name",
		"[{" + valid + ", subjects: a}]":                               "'subjects' not allowed",
		"[{" + valid + ", flags: [--workers 4]}]":                      "/consumers/0/flags/0",
		"[{" + valid + ", flags: [--subjects=a,b]}]":                   "/consumers/0/flags/1",
		"[{" + valid + ", flags: [--token=a]}]":                        "remove --token from the flags of a: put it in the secret",
		"[{" + valid + ", flags: [--inbox-url=a]}]":                    "the secret's key postgres-url",
		"[{" + valid + ", flags: [--listen=a]}]":                       "remove --listen",
		"[{" + valid + "}, {" + valid + "}]":                           "a is listed twice",
		"[{" + valid + "}]\nextraEnv: [{name: INBOX_TOKEN, value: a}]": "sets INBOX_TOKEN itself",
	} {
		if _, err := tryRender(t, "consumers: "+consumers); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: the error is %v, want %q in it", consumers, err, want)
		}
	}
}
