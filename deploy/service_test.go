package deploy_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// service is what systemd makes of a unit when it starts it.
type service struct {
	command, env []string
	credentials  string // the folder
}

// loadService resolves the text of a unit as systemd does, and copies its credentials. /etc and /run are below root. It knows no quotes.
func loadService(t *testing.T, root, file, text, instance string) service {
	t.Helper()
	name := strings.Replace(file, "@", "@"+instance, 1)
	below := strings.TrimSuffix(root, "/")
	resolve := strings.NewReplacer("%i", instance, "%n", name, "/etc/", below+"/etc/", "/run/", below+"/run/")
	content := func(path string) string {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}

	s := service{credentials: below + "/run/credentials/" + name}
	s.env = []string{"CREDENTIALS_DIRECTORY=" + s.credentials}
	var command string
	for line := range strings.SplitSeq(resolve.Replace(text), "\n") {
		switch key, value, _ := strings.Cut(line, "="); key {
		case "ExecStart":
			command = value
		case "Environment":
			s.env = append(s.env, value)
		case "EnvironmentFile":
			path, optional := strings.CutPrefix(value, "-")
			if _, err := os.Stat(path); err == nil || !optional {
				s.env = append(s.env, strings.Split(strings.TrimSpace(content(path)), "\n")...)
			}
		case "LoadCredential":
			id, path, _ := strings.Cut(value, ":")
			writeSecret(t, filepath.Join(s.credentials, id), content(path))
		}
	}

	for _, entry := range s.env {
		variable, value, _ := strings.Cut(entry, "=")
		command = strings.ReplaceAll(command, " $"+variable, " "+value)
	}
	s.command = strings.Fields(command)
	return s
}

// recordingSystemctl writes a line for each verb and unit that matches one of $RUNNING. The real systemctl disables units below $ROOT.
const recordingSystemctl = `#!/bin/bash
verb=$1 && shift
for pattern; do
	[[ $pattern != --now ]] || { now=stop && continue; }
	[[ $verb != disable ]] || /usr/bin/env PATH=/usr/bin:/bin systemctl --root="$ROOT" disable "$pattern" || exit
	for unit in $RUNNING; do
		[[ $unit != $pattern ]] || echo "${now:-$verb} $unit" >>"$ROOT/calls"
	done
done
`

func TestUpgradeRestartsAndRemovalStopsEveryService(t *testing.T) {
	running := []string{"tidegate.service", "tidegate-monitor.service", "tidegate-deliver@a.service", "tidegate-deliver@b.service"}
	m := newMachine(t, "")
	m.write(t, "bin/systemctl", recordingSystemctl)
	for _, unit := range append(slices.Clone(units), "deploy/systemd/tidegate-maintain.timer") {
		m.write(t, "usr/lib/systemd/system/"+filepath.Base(unit), read(t, unit))
	}
	if code := testkit.Command(t, nil, "systemctl", append([]string{"--root=" + m.root, "enable"}, running...)...).Wait(t, time.Minute); code != 0 {
		t.Fatal("the units cannot be enabled")
	}

	for _, step := range []struct {
		script, argument, verb string
		enabled                int
	}{
		{"preremove.sh", "upgrade", "", len(running)},
		{"postinstall.sh", "configure", "try-restart", len(running)},
		{"preremove.sh", "remove", "stop", 0},
	} {
		m.write(t, "calls", "")
		m.write(t, step.script, strings.ReplaceAll(read(t, "deploy/packages/"+step.script), "/run/systemd/system", m.root))
		script := testkit.Command(t, append(m.env, "RUNNING="+strings.Join(running, " ")), "sh", filepath.Join(m.root, step.script), step.argument)
		if code := script.Wait(t, time.Minute); code != 0 {
			t.Fatalf("%s %s ended with %d", step.script, step.argument, code)
		}

		var want strings.Builder
		for _, unit := range running {
			if step.verb != "" {
				want.WriteString(step.verb + " " + unit + "\n")
			}
		}
		enabled, _ := filepath.Glob(m.root + "/etc/systemd/system/*.wants/*") // the pattern is valid
		if got := m.read(t, "calls"); got != want.String() || len(enabled) != step.enabled {
			t.Errorf("%s %s: enabled are %v, and the calls were\n%swant\n%s", step.script, step.argument, enabled, got, &want)
		}
	}
}
