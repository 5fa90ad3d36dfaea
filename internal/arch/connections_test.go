package arch

import (
	"slices"
	"testing"
)

// A value in a context shows in no signature, so whatever depends on it can be off without a sign.
func TestNothingNewTravelsInAContext(t *testing.T) {
	allowed := map[string]string{
		"internal/process/receiver/receiver.go":   "the API of inbox is promised, and has no place for the hook",
		"internal/process/notice/notice.go":       "slog passes only a context from the caller to the handler",
		"internal/operate/console/connections.go": "net/http passes only a context from a connection to its requests",
	}
	for _, f := range source(t) {
		for _, call := range f.calls("context", "WithValue") {
			if allowed[f.path] == "" {
				t.Errorf("%s puts a value into a context; pass it as an argument, or in pgsession.Waits", f.at(call))
			}
			delete(allowed, f.path)
		}
	}
	for path := range allowed {
		t.Errorf("%s puts no value into a context any more; remove it from this test", path)
	}
}

// A connection that is opened elsewhere would not wait as its command has chosen.
func TestConnectionsAreOpenedInOnePlace(t *testing.T) {
	const postgres, nats, pgx = "internal/pg/pgsession", "publish", "github.com/jackc/pgx/v5"
	openers := []struct {
		place, library string
		names          []string
	}{
		{postgres, pgx, []string{"Connect", "ConnectConfig", "ConnectWithOptions"}},
		{postgres, pgx + "/pgconn", []string{"Connect", "ConnectConfig", "ConnectWithOptions"}},
		{postgres, pgx + "/pgxpool", []string{"New", "NewWithConfig"}},
		{postgres, pgx + "/stdlib", []string{"OpenDB", "GetConnector"}},
		{postgres, "database/sql", []string{"Open", "OpenDB"}},
		{nats, "github.com/nats-io/nats.go", []string{"Connect", "Options", "GetDefaultOptions"}},
		{nats, "github.com/synadia-io/orbit.go/natscontext", []string{"Connect"}},
	}
	// These start servers of their own, or stand in for an application.
	exempt := []string{"internal/sandbox", "internal/testkit", "test", "bench", "examples"}

	seen := map[string]bool{}
	for _, f := range source(t) {
		if slices.ContainsFunc(exempt, func(pkg string) bool { return under(f.pkg, pkg) }) {
			continue
		}
		for _, o := range openers {
			for _, call := range f.calls(o.library, o.names...) {
				seen[o.library] = true
				if f.pkg != o.place {
					t.Errorf("%s opens a connection, which only %s may do", f.at(call), o.place)
				}
			}
		}
	}
	for _, library := range []string{pgx, "github.com/nats-io/nats.go"} { // their names differ from the end of their paths
		if !seen[library] {
			t.Errorf("the test has seen no connection of %s", library)
		}
	}
}

// The defaults of net/http read 10 MiB of headers, which can take a hundred in memory.
func TestEveryHTTPClientLimitsTheHeadersOfAnAnswer(t *testing.T) {
	const limiter = "internal/process/httpclient"
	for _, f := range source(t) {
		if f.pkg == limiter || slices.ContainsFunc(outsideTheProgram, func(folder string) bool { return under(f.pkg, folder) }) {
			continue
		}
		for _, use := range f.calls("net/http", "DefaultClient", "DefaultTransport", "Get", "Head", "Post", "PostForm") {
			t.Errorf("%s uses the default client of net/http; use httpclient.Default", f.at(use))
		}
		for _, use := range f.calls("net/http", "Transport") {
			if len(f.calls(module+"/"+limiter, "Limit")) == 0 {
				t.Errorf("%s has a transport of its own; pass it to httpclient.Limit", f.at(use))
			}
		}
	}
}
