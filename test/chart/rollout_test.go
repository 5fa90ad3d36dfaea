package chart_test

import (
	"maps"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
)

var deployments = []string{"bridge.yaml", "exec.yaml", "maintain.yaml", "monitor.yaml"}

// decode reads the first documents of a manifest.
func decode(t *testing.T, manifest string, into ...runtime.Object) {
	t.Helper()
	documents := strings.Split(manifest, "\n---\n")
	for i, object := range into {
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode([]byte(documents[i]), nil, object); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEachPodCarriesItsConfiguration(t *testing.T) {
	manifests := render(t, `{maintain: {enabled: true}, config: {nats: {password_file: /a}, outboxes: [{table: a.b, only: {c: "\"ü\\\n $(x) a@b"}}]}}`)
	var shared corev1.ConfigMap
	decode(t, manifests["config.yaml"], &shared)
	for _, path := range deployments {
		var d appsv1.Deployment
		decode(t, manifests[path], &d)
		volume := d.Spec.Template.Spec.Volumes[0].DownwardAPI
		if volume == nil {
			t.Fatalf("%s: an upgrade changes the file of the old pods", path)
		}
		file := volume.Items[0]
		got := d.Spec.Template.Annotations[strings.Split(file.FieldRef.FieldPath, "'")[1]]
		if got == "" || got != shared.Data[file.Path] {
			t.Errorf("%s: %s is\n%s\nwant %v", path, file.Path, got, shared.Data)
		}
	}
}

func TestCredentialsStayOutOfPods(t *testing.T) {
	for _, config := range []string{
		`nats: {password: hidden}`, `nats: {token: hidden}`, `nats: {url: "nats://a,u:hidden@b"}`, `postgres: {password: hidden}`,
		`postgres: {url: "postgres://u:hidden@a"}`, `postgres: {lookup_url: "host=a password = hidden"}`, `postgres: {replication_url: "postgres://a?password=hidden"}`,
	} {
		manifest := render(t, "config: {"+config+"}")["bridge.yaml"]
		if strings.Contains(manifest, "hidden") || !strings.Contains(manifest, "configMap:") || !strings.Contains(manifest, "checksum/config") {
			t.Errorf("%s: want the ConfigMap and its checksum:\n%s", config, manifest)
		}
	}
}

func TestRolloutKeepsOldBridgesAndTheirNameFindsAll(t *testing.T) {
	manifests := render(t, "replicas: 8")
	var bridge appsv1.Deployment
	var service corev1.Service
	decode(t, manifests["bridge.yaml"], &bridge, &service)
	if r := bridge.Spec.Strategy.RollingUpdate; r == nil || r.MaxUnavailable.String() != "0" {
		t.Errorf("old pods may end before new ones are ready: %v", r)
	}
	released := map[string]string{"app.kubernetes.io/name": "tidegate"}
	if !maps.Equal(bridge.Spec.Selector.MatchLabels, released) {
		t.Error("Kubernetes refuses an upgrade that changes the selector")
	}
	if s := service.Spec; s.ClusterIP != corev1.ClusterIPNone || !s.PublishNotReadyAddresses || !maps.Equal(s.Selector, released) {
		t.Errorf("the name does not resolve to every bridge: %v", &s)
	}
	for _, path := range []string{"exec.yaml", "monitor.yaml"} {
		if !strings.Contains(manifests[path], `value: "`+service.Name+`:9464"`) {
			t.Errorf("%s does not ask the service %s", path, service.Name)
		}
	}
}
