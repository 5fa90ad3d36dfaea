package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These files run the bridge, its monitor, the maintenance and a consumer with systemd and Kubernetes.
var (
	units       = []string{"deploy/systemd/tidegate.service", "deploy/systemd/tidegate-monitor.service", "deploy/systemd/tidegate-maintain.service", consumerUnit}
	deployments = []string{"deploy/kubernetes/bridge.yaml", "deploy/kubernetes/monitor.yaml", "deploy/kubernetes/maintain.yaml", consumerDeployment}
)

// TestDeployedCommandsAreAccepted runs every command of the deployment files with a last flag that is refused. The program checks that
// after the command, its arguments and its other flags.
func TestDeployedCommandsAreAccepted(t *testing.T) {
	commands := [][]string{}
	for _, unit := range units {
		for _, m := range regexp.MustCompile(`(?m)^Exec\w+=tidegate (.*)$`).FindAllStringSubmatch(read(t, unit), -1) {
			commands = append(commands, strings.Fields(strings.Replace(m[1], "$FLAGS", exampleFlags(t), 1)))
		}
	}
	for _, service := range project(t).Services {
		if service.Image == "tidegate:local" {
			commands = append(commands, service.Command)
		}
		if h := service.HealthCheck; h != nil && h.Test[1] == "/usr/local/bin/tidegate" {
			commands = append(commands, h.Test[2:])
		}
	}
	for _, file := range deployments {
		commands = append(commands, document[deployment](t, file).container(t).Args)
	}
	if m := regexp.MustCompile(`(?m)^CMD \["(\w+)"\]$`).FindStringSubmatch(read(t, "deploy/Dockerfile")); m != nil {
		commands = append(commands, m[1:])
	}
	if len(commands) != 17 {
		t.Errorf("found %d commands: %v", len(commands), commands)
	}
	for _, args := range commands {
		last, refusal := "--config=missing.yaml", "1 problem\n  (missing.yaml): no such file"
		if args[0] == "migrate" { // reads no configuration
			last, refusal = "--url=:", "--url cannot be read"
		}
		_, out := testkit.Binary(t).Run(t, 20*time.Second, testkit.Call{Args: append(slices.Clone(args), last)})
		withoutPage := args[0] == "console" && strings.Contains(out, "built without the page") // its flags were read before
		if !strings.Contains(out, refusal) && !withoutPage {
			t.Errorf("tidegate %s:\n%s", strings.Join(args, " "), out)
		}
	}
}

// TestSystemdDoesNotRestartAfterPermanentErrors checks that systemd does not restart the bridge after a usage error, or
// after drift, which lasts until an operator accepts it.
func TestSystemdDoesNotRestartAfterPermanentErrors(t *testing.T) {
	unit := read(t, units[0])
	m := regexp.MustCompile(`(?m)^RestartPreventExitStatus=(.*)$`).FindStringSubmatch(unit)
	if m == nil || m[1] != string(rune('0'+exitcode.Usage))+" "+string(rune('0'+exitcode.Drift)) || !strings.Contains(unit, "\nRestart=on-failure\n") {
		t.Errorf("RestartPreventExitStatus is %v", m)
	}
}

func TestSystemdUnitsAreValid(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has systemd")
	}
	dir := t.TempDir() // a timer is verified with its service
	for _, unit := range append(slices.Clone(units), "deploy/systemd/tidegate-maintain.timer") {
		file := filepath.Join(dir, filepath.Base(unit))
		text := strings.ReplaceAll(read(t, unit), "ExecStart=tidegate", "ExecStart=/bin/true")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", file).CombinedOutput(); err != nil || strings.Contains(string(out), "tidegate") { // it also reports faults of other units
			t.Errorf("systemd-analyze verify %s: %v\n%s", unit, err, out)
		}
	}
}

// deployment is the part of a Kubernetes Deployment that is compared with the other manifests.
type deployment struct {
	Spec struct {
		Replicas int
		Selector struct {
			MatchLabels map[string]string `yaml:"matchLabels"`
		}
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct {
				Grace      int `yaml:"terminationGracePeriodSeconds"`
				Containers []container
				Volumes    []struct {
					Name      string
					EmptyDir  any                   `yaml:"emptyDir"`
					ConfigMap struct{ Name string } `yaml:"configMap"`
					Secret    struct {
						SecretName string `yaml:"secretName"`
					}
				}
			}
		}
	}
}

type container struct {
	Args         []string
	Env          []envVar
	Ports        []struct{ Name string }
	VolumeMounts []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

type envVar struct {
	Name, Value string
	From        struct {
		Secret struct{ Key string } `yaml:"secretKeyRef"`
	} `yaml:"valueFrom"`
}

func (d deployment) container(t *testing.T) container {
	t.Helper()
	if len(d.Spec.Template.Spec.Containers) != 1 {
		t.Fatal("the deployment does not have one container")
	}
	return d.Spec.Template.Spec.Containers[0]
}

func TestKubernetesManifestsAreConsistent(t *testing.T) {
	const label = "app.kubernetes.io/name"
	bridge := document[deployment](t, deployments[0])
	if bridge.Spec.Replicas != 2 {
		t.Errorf("%d replicas, want one active and one standby", bridge.Spec.Replicas)
	}
	pod := bridge.Spec.Template.Metadata.Labels[label]
	for _, file := range []string{"bridge.yaml", "poddisruptionbudget.yaml", "monitoring/servicemonitor.yaml"} {
		if !strings.Contains(read(t, "deploy/kubernetes/"+file), label+": "+pod) || pod == "" {
			t.Errorf("%s does not select %q", file, pod)
		}
	}
	for _, file := range deployments {
		d := document[deployment](t, file)
		c := d.container(t)
		for _, port := range c.Ports {
			for _, user := range []string{file, "deploy/kubernetes/monitoring/servicemonitor.yaml"} {
				if !strings.Contains(read(t, user), "ort: "+port.Name) {
					t.Errorf("%s does not use the port %q", user, port.Name)
				}
			}
		}
		mounted := map[string]string{}
		for _, m := range c.VolumeMounts {
			mounted[m.Name] = m.MountPath
		}
		for _, v := range d.Spec.Template.Spec.Volumes {
			if mounted[v.Name] == "" || v.EmptyDir == nil && !strings.HasPrefix(v.ConfigMap.Name+v.Secret.SecretName, "tidegate") {
				t.Errorf("%s: volume %s is not mounted, or is neither from the ConfigMap nor from the Secret of tidegate", file, v.Name)
			}
		}
		if !slices.Contains(c.Args, mounted["config"]+"/tidegate.yaml") {
			t.Errorf("%s: %v does not read %s/tidegate.yaml", file, c.Args, mounted["config"])
		}
	}
}

// TestMonitorSharesTheScrapeJobButNotThePodLabel checks that both are scraped as one job, so that an alert which both raise
// appears once, and that their pods have different labels. Otherwise the disruption budget would count the monitor as an instance
// of the bridge, and allow the last bridge to be evicted.
func TestMonitorSharesTheScrapeJobButNotThePodLabel(t *testing.T) {
	const label = "app.kubernetes.io/name"
	bridge, monitor := document[deployment](t, deployments[0]), document[deployment](t, deployments[1])
	pod := monitor.Spec.Template.Metadata.Labels[label]
	if pod == "" || pod == bridge.Spec.Template.Metadata.Labels[label] || pod != monitor.Spec.Selector.MatchLabels[label] {
		t.Errorf("the pods of the monitor have the label %q", pod)
	}
	_, service, _ := strings.Cut(read(t, deployments[1]), "\n---\n")
	if !strings.Contains(service, "selector: {"+label+": "+pod+"}") || !strings.Contains(service, "labels: {"+label+": tidegate}") {
		t.Error("the monitor's service does not select its pods, or lacks the label of the bridge's service")
	}
	if !strings.Contains(read(t, "deploy/kubernetes/monitoring/servicemonitor.yaml"), "jobLabel: "+label+" ") {
		t.Error("bridge and monitor are not one scrape job in Kubernetes")
	}
	scraped := document[struct {
		Jobs []struct {
			Name string                     `yaml:"job_name"`
			DNS  []struct{ Names []string } `yaml:"dns_sd_configs"`
		} `yaml:"scrape_configs"`
	}](t, "deploy/compose/prometheus.yml")
	if len(scraped.Jobs) != 1 || len(scraped.Jobs[0].DNS) != 3 {
		t.Fatalf("compose scrapes %v: want one job with bridge, monitor and consumer", scraped)
	}
	services := project(t).Services
	for _, at := range scraped.Jobs[0].DNS {
		if _, known := services[at.Names[0]]; !known {
			t.Errorf("compose has no service %s to scrape", at.Names[0])
		}
	}
}

// TestDeployedConfigurationsLoad loads each file with the environment that its supervisor sets.
func TestDeployedConfigurationsLoad(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("postgres://tidegate:x@db.example/app?sslmode=require"), 0o600); err != nil {
		t.Fatal(err)
	}
	checkLoads := func(file string, environ []string) {
		t.Helper()
		if _, _, err := config.Load(config.Options{File: file, Environ: environ}); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
	checkLoads("compose/tidegate.yaml", []string{})
	chart := document[struct{ Config map[string]any }](t, "deploy/helm/values.yaml")
	chart.Config["outboxes"] = []any{map[string]any{"table": "public.outbox"}} // the template adds it
	if !reflect.DeepEqual(chart.Config, document[map[string]any](t, "deploy/kubernetes/tidegate.yaml")) {
		t.Error("the chart's default configuration differs from kubernetes/tidegate.yaml")
	}
	for _, d := range deployments {
		environ := []string{}
		for _, e := range document[deployment](t, d).container(t).Env {
			if strings.HasSuffix(e.Name, "_FILE") {
				e.Value = secret
			}
			environ = append(environ, e.Name+"="+e.Value)
		}
		checkLoads("kubernetes/tidegate.yaml", environ)
	}
}
