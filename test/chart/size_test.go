package chart_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validation"
)

const (
	annotationLimit = 192 << 10
	configMapLimit  = corev1.MaxSecretSize // the API server applies it to ConfigMaps too
)

// valuesOfSize returns values whose tidegate.yaml has this many tables and bytes. Many of its characters have several bytes.
func valuesOfSize(t *testing.T, tables, size int) string {
	t.Helper()
	var values strings.Builder
	values.WriteString("maintain: {enabled: true}\nconfig:\n  tables:\n")
	for i := range tables {
		fmt.Fprintf(&values, "  - {table: public.t%d, columns: [name, größe, 名前]}\n", i)
	}
	values.WriteString("  outboxes:\n  - table: public.outbox\n    only:\n      queue: x")
	missing := size - len(sharedFile(t, render(t, values.String())))
	return values.String() + strings.Repeat("港", missing/3) + strings.Repeat("x", missing%3) + "\n"
}

// sharedFile returns tidegate.yaml from the ConfigMap that is named like the release.
func sharedFile(t *testing.T, manifests map[string]string) string {
	t.Helper()
	var shared corev1.ConfigMap
	decode(t, manifests["config.yaml"], &shared)
	return shared.Data["tidegate.yaml"]
}

// mountedFile returns the tidegate.yaml that the pods of a Deployment see. It fails if Kubernetes would refuse their annotations, or the one
// that kubectl apply adds to the Deployment.
func mountedFile(t *testing.T, manifests map[string]string, path string) string {
	t.Helper()
	var deployment appsv1.Deployment
	decode(t, manifests[path], &deployment)
	applied, err := json.Marshal(deployment)
	if err != nil {
		t.Fatal(err)
	}
	pod := deployment.Spec.Template
	for _, annotations := range []map[string]string{pod.Annotations, {corev1.LastAppliedConfigAnnotation: string(applied)}} {
		if err := validation.ValidateAnnotationsSize(annotations); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
	}
	volume := pod.Spec.Volumes[0]
	if volume.DownwardAPI != nil {
		return pod.Annotations["tidegate/config"]
	}
	var versioned corev1.ConfigMap
	decode(t, manifests["config-versioned.yaml"], &versioned)
	if volume.ConfigMap.Name != versioned.Name {
		t.Fatalf("%s mounts %s, want %s", path, volume.ConfigMap.Name, versioned.Name)
	}
	return versioned.Data["tidegate.yaml"]
}

func TestPodsGetAConfigurationOfAnyAllowedSize(t *testing.T) {
	long(t)
	for _, size := range []int{annotationLimit, annotationLimit + 1, validation.TotalAnnotationSizeLimitB, configMapLimit} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			manifests := render(t, valuesOfSize(t, 700, size))
			want := sharedFile(t, manifests)
			for _, path := range deployments {
				got := mountedFile(t, manifests, path)
				if len(got) != size || got != want {
					t.Errorf("%s: the pod sees another file, of %d bytes", path, len(got))
				}
			}
			_, versioned := manifests["config-versioned.yaml"]
			if versioned != (size > annotationLimit) {
				t.Errorf("has a versioned ConfigMap: %t", versioned)
			}
		})
	}
}

func TestProgramLoadsTheLargestConfiguration(t *testing.T) {
	long(t)
	text := mountedFile(t, render(t, valuesOfSize(t, 700, configMapLimit)), "bridge.yaml")
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	check := exec.CommandContext(t.Context(), "go", "-C", "../..", "run", "./cmd/tidegate", "config", "check", "--config", file)
	check.Env = append(os.Environ(), "TIDEGATE_POSTGRES_URL=postgres://127.0.0.1/app")
	if output, err := check.CombinedOutput(); err != nil {
		t.Errorf("%v: %.2000s", err, output)
	}
}

func TestUpgradeLeavesTheLargeConfigurationOfOldPods(t *testing.T) {
	var before, after corev1.ConfigMap
	decode(t, render(t, valuesOfSize(t, 1, annotationLimit+1))["config-versioned.yaml"], &before)
	decode(t, render(t, valuesOfSize(t, 2, annotationLimit+1))["config-versioned.yaml"], &after)
	if before.Name == after.Name {
		t.Errorf("an upgrade overwrites %s", before.Name)
	}
	isHook := before.Annotations["helm.sh/hook"] == "pre-install,pre-upgrade,pre-rollback"
	if !isHook || before.Annotations["helm.sh/hook-delete-policy"] != "" {
		t.Errorf("want a hook that Helm always creates, and then leaves in place: %v", before.Annotations)
	}
}

func TestCredentialsOfALargeConfigurationDoNotOutlastTheRelease(t *testing.T) {
	for path, manifest := range render(t, valuesOfSize(t, 1, annotationLimit+1)+"  nats: {token: hidden}") {
		if strings.Contains(manifest, "hidden") != (path == "config.yaml") {
			t.Errorf("%s: want the token in config.yaml, and only there", path)
		}
	}
}

func TestChartRefusesAConfigurationThatNoConfigMapHolds(t *testing.T) {
	_, err := tryRender(t, valuesOfSize(t, 1, configMapLimit+1))
	for _, want := range []string{"config: ", "1048577 bytes", "at most 1048576", "several releases"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error is %v, want %q in it", err, want)
		}
	}
}

// long is testkit.Long, which this module does not import.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("part of make long")
	}
}
