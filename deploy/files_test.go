// Package deploy_test checks that every file, image, variable, command, port and metric that a deployment file names exists.
package deploy_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// file is a deployment file. Its path is relative to the module.
type file struct{ path, body string }

// deploymentFiles returns docker-compose.yml and all files in this directory, except tests and the chart's templates, whose rendered form is
// in kubernetes/.
func deploymentFiles(t *testing.T) []file {
	t.Helper()
	list := []file{{"docker-compose.yml", read(t, "docker-compose.yml")}}
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasSuffix(path, "_test.go") || strings.HasPrefix(filepath.ToSlash(path), "helm/templates/") {
			return err
		}
		list = append(list, file{"deploy/" + filepath.ToSlash(path), read(t, "deploy/"+path)})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(list) < 15 {
		t.Fatalf("found %d files: the deployment files have moved", len(list))
	}
	return list
}

// read returns the content of a file of the module.
func read(t *testing.T, path string) string {
	t.Helper()
	body, err := os.ReadFile(filepath.Join("..", path))
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// document parses a YAML file that contains one document.
func document[T any](t *testing.T, path string) T {
	t.Helper()
	var into T
	if err := yaml.Unmarshal([]byte(read(t, path)), &into); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return into
}

// TestEnvironmentVariablesExist checks every TIDEGATE_ name in the deployment files, including comments.
func TestEnvironmentVariablesExist(t *testing.T) {
	known := []string{config.FileVariable, "TIDEGATE_STREAMS", "TIDEGATE_OUTBOXES"}
	for _, k := range config.Keys() {
		known = append(known, k.Env())
		if k.Secret {
			known = append(known, k.Env()+"_FILE")
		}
	}
	seen := 0
	for _, f := range deploymentFiles(t) {
		for _, name := range regexp.MustCompile(`\bTIDEGATE_[A-Z0-9_]+\b`).FindAllString(f.body, -1) {
			if seen++; !slices.Contains(known, name) {
				t.Errorf("%s: there is no variable %s", f.path, name)
			}
		}
	}
	if seen < 6 {
		t.Errorf("found %d variables: the regular expression no longer finds them", seen)
	}
}

// TestReferencedPathsExist checks every path below a directory of the module that the deployment files name.
func TestReferencedPathsExist(t *testing.T) {
	path := regexp.MustCompile(`(?:^|[\s"'(:])(?:\./)?((?:deploy|docs|cmd|internal|migrations)/[\w./-]*\w)`)
	seen := 0
	for _, f := range deploymentFiles(t) {
		for _, m := range path.FindAllStringSubmatch(f.body, -1) {
			seen++
			if _, err := os.Stat(filepath.Join("..", m[1])); err != nil {
				t.Errorf("%s: %s does not exist", f.path, m[1])
			}
		}
	}
	if seen < 15 {
		t.Errorf("found %d paths: the regular expression no longer finds them", seen)
	}
}

// TestImagesAndActionsArePinned requires a digest or a commit, because a tag can be moved to other content. A local image and a
// workflow of this repository come from the same commit.
func TestImagesAndActionsArePinned(t *testing.T) {
	used := regexp.MustCompile(`(?m)^\s*(?:-\s*)?(?:image:|FROM|# syntax=|uses:)[ \t]*(\S+)`)
	pinned := regexp.MustCompile(`^(scratch|[a-z0-9./-]+:(local|v?\d+[\w.-]*@sha256:[0-9a-f]{64})|[\w./-]+@[0-9a-f]{40}|\./\.github/workflows/\w+\.yml)$`)
	seen := 0
	workflows := file{"workflows", read(t, ".github/workflows/ci.yml") + read(t, ".github/workflows/long.yml") + read(t, ".github/workflows/release.yml")}
	if strings.Contains(workflows.body, "ubuntu-latest") {
		t.Error("a runner is not pinned")
	}
	for _, f := range append(deploymentFiles(t), workflows) {
		for _, m := range used.FindAllStringSubmatch(f.body, -1) {
			if seen++; !pinned.MatchString(m[1]) {
				t.Errorf("%s: %s is not pinned", f.path, m[1])
			}
		}
	}
	if seen < 14 {
		t.Errorf("found %d images and actions", seen)
	}
}

func TestReleaseWaitsForCI(t *testing.T) {
	type workflow struct {
		On   map[string]any
		Jobs map[string]struct{ Uses, Needs, If string }
	}
	jobs := document[workflow](t, ".github/workflows/release.yml").Jobs
	release := jobs["release"]
	if jobs[release.Needs].Uses != "./.github/workflows/ci.yml" || release.If != "" {
		t.Errorf("the release does not depend on the success of the workflow ci: %+v", jobs)
	}
	if _, callable := document[workflow](t, ".github/workflows/ci.yml").On["workflow_call"]; !callable {
		t.Error("the release cannot call the workflow ci")
	}
}

// TestSecretsStayOutOfGitAndTheImage checks the files that the documentation tells users to create, in any folder.
func TestSecretsStayOutOfGitAndTheImage(t *testing.T) {
	patterns := strings.Split(read(t, ".dockerignore"), "\n")
	for _, name := range []string{".env", "tidegate.password", "postgres-url", "notify-url", "ping-url"} {
		for _, path := range []string{name, "../" + name} {
			if output, err := exec.CommandContext(t.Context(), "git", "check-ignore", path).CombinedOutput(); err != nil {
				t.Errorf("git does not ignore %s: %v %s", path, err, output)
			}
		}
		excluded := slices.ContainsFunc(patterns, func(pattern string) bool {
			base, inAnyFolder := strings.CutPrefix(pattern, "**/")
			matches, _ := filepath.Match(base, name)
			return inAnyFolder && matches
		})
		if !excluded {
			t.Errorf(".dockerignore does not exclude %s in every folder", name)
		}
	}
}

// ports returns the default ports of the bridge and the monitor.
func ports(t *testing.T) []string {
	t.Helper()
	var found []string
	for _, k := range config.Keys() {
		if k.Path == "http.listen" {
			found = append(found, k.Default[strings.LastIndexByte(k.Default, ':')+1:])
		}
	}
	if m := regexp.MustCompile(`--monitor-listen string .*:(\d+)"`).FindStringSubmatch(read(t, "docs/commands.md")); m != nil {
		found = append(found, m[1])
	}
	if len(found) != 2 {
		t.Fatalf("found %v, want the ports of http.listen and --monitor-listen", found)
	}
	return found
}

// TestPortsAreTheDefaults requires the default port of the bridge or the monitor wherever they listen, are scraped or are probed.
func TestPortsAreTheDefaults(t *testing.T) {
	places := regexp.MustCompile(`(?:EXPOSE |containerPort: |port: |monitor-listen=:|TIDEGATE_HTTP_LISTEN(?:=|: "|[^\n]*\n\s+value: ")(?:tidegate)?:|-\d{4}\}:)(\d+)`)
	seen := 0
	for _, f := range deploymentFiles(t) {
		for _, m := range places.FindAllStringSubmatch(f.body, -1) {
			if seen++; !slices.Contains(ports(t), m[1]) {
				t.Errorf("%s: %q, but bridge and monitor listen on %v", f.path, m[0], ports(t))
			}
		}
	}
	if seen < 14 {
		t.Errorf("found %d ports: the regular expression no longer finds them", seen)
	}
}

// TestNetworkPolicySelectsEveryPod checks that the policy selects all pods, because their ports have neither authentication nor TLS.
func TestNetworkPolicySelectsEveryPod(t *testing.T) {
	type expression struct {
		Key    string   `yaml:"key"`
		Values []string `yaml:"values"`
	}
	policy := document[struct {
		Spec struct {
			PodSelector struct {
				MatchExpressions []expression `yaml:"matchExpressions"`
			} `yaml:"podSelector"`
		} `yaml:"spec"`
	}](t, "deploy/kubernetes/networkpolicy.yaml")
	var selected []string
	for _, e := range policy.Spec.PodSelector.MatchExpressions {
		selected = append(selected, e.Values...)
	}
	resources := document[struct {
		Resources []string `yaml:"resources"`
	}](t, "deploy/kubernetes/kustomization.yaml").Resources
	if !slices.Contains(resources, "networkpolicy.yaml") {
		t.Error("the kustomization does not include the policy")
	}
	for _, file := range deployments {
		pod := document[deployment](t, file)
		if name := pod.Spec.Template.Metadata.Labels["app.kubernetes.io/name"]; !slices.Contains(selected, name) {
			t.Errorf("%s: pods %q are not selected by the policy", file, name)
		}
	}
}
