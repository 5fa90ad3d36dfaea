package arch

import (
	"slices"
	"strings"
	"testing"
)

// TestInboxImportsFewModules keeps the dependencies of applications that import inbox to its drivers and the trace API. The packages of
// this module that it imports are held to the same list.
func TestInboxImportsFewModules(t *testing.T) {
	helpers := []string{
		"internal/process/natsreply", "internal/process/receiver", "internal/process/inboxnote", "internal/process/samestream", "internal/retry",
		"internal/pg/pgquote", "internal/text/pinned", "internal/text/units", "internal/text/wildcard", "internal/process/natstier",
	}
	allowed := []string{"github.com/jackc/pgx/v5", "github.com/nats-io/nats.go", "go.opentelemetry.io/otel/propagation"}
	for _, helper := range helpers {
		allowed = append(allowed, module+"/"+helper)
	}
	files := 0
	for _, f := range source(t) {
		if f.pkg != "inbox" && !slices.Contains(helpers, f.pkg) {
			continue
		}
		files++
		for _, name := range f.imports {
			first, _, _ := strings.Cut(name, "/")
			if strings.Contains(first, ".") && !slices.ContainsFunc(allowed, func(module string) bool { return under(name, module) }) {
				t.Errorf("%s imports %s: only the standard library, pgx, nats.go and OpenTelemetry's propagation are allowed", f.path, name)
			}
		}
	}
	if files == 0 {
		t.Error("there is no package inbox")
	}
}
