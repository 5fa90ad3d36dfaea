package arch

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// allowedModules lists the modules that a package may bring to an application that imports it. pgx, h3-go and
// OpenTelemetry bring the others.
var allowedModules = map[string][]string{
	"outbox": {
		"github.com/jackc/pgx/v5", "github.com/jackc/pgpassfile", "github.com/jackc/pgservicefile", "golang.org/x/text",
		"go.opentelemetry.io/otel/trace", "go.opentelemetry.io/otel", "github.com/cespare/xxhash/v2",
		"github.com/uber/h3-go/v4",
	},
}

func TestOutboxBringsFewModules(t *testing.T) {
	for pkg, allowed := range allowedModules {
		for _, found := range modules(t, pkg, "1") {
			if !slices.Contains(allowed, found) {
				t.Errorf("an application that imports %s gets the module %s", pkg, found)
			}
		}
	}
}

func TestProducersNeedNoCCompiler(t *testing.T) {
	if found := modules(t, "outbox", "0"); slices.Contains(found, "github.com/uber/h3-go/v4") {
		t.Errorf("without cgo, outbox needs H3, which is written in C: %q", found)
	}
	if !testkit.IsLong() {
		return // building pgx without cgo takes 40 seconds the first time
	}
	command := exec.Command("go", "build", "./outbox")
	command.Dir, command.Env = "../..", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// modules returns the modules that a package needs, without this one.
func modules(t *testing.T, pkg, cgo string) []string {
	t.Helper()
	command := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "./"+pkg)
	command.Dir, command.Env = "../..", append(os.Environ(), "CGO_ENABLED="+cgo)
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	found := strings.Fields(string(out))
	slices.Sort(found)
	found = slices.DeleteFunc(slices.Compact(found), func(name string) bool { return name == module })
	if len(found) == 0 {
		t.Fatalf("go list printed no modules for %s", pkg)
	}
	return found
}

func TestBridgeLinksOnlyWhatItRuns(t *testing.T) {
	command := exec.Command("go", "list", "-deps", "./bridge")
	command.Dir, command.Env = "../..", append(os.Environ(), "CGO_ENABLED=0")
	out, err := command.Output()
	if err != nil || !strings.Contains(string(out), module+"/internal/bridge/relay") {
		t.Fatalf("go list: %v: %s", err, out)
	}
	for pkg := range strings.FieldsSeq(string(out)) {
		for _, unwanted := range []string{
			"github.com/nats-io/nats-server", "github.com/spf13/cobra", "github.com/uber/h3-go", "os/signal", "net/http/pprof",
			module + "/internal/operate", module + "/internal/sandbox", module + "/internal/testkit", module + "/migrations",
		} {
			if under(pkg, unwanted) {
				t.Errorf("an application that imports bridge gets %s", pkg)
			}
		}
	}
}
