// Package unattended_test does to a running bridge what platforms do while nobody watches, and checks that it waits where waiting can help.
package unattended_test

import (
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	timeout = 30 * time.Second
	insert  = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'e', '{}')"
)

func eachKind(t *testing.T, test func(*testing.T, env.Mode)) {
	t.Helper()
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			test(t, mode)
		})
	}
}

// inParts gives each part of the codes a bridge of its own, because a bridge that fails often waits for seconds before each retry.
func inParts[T any](t *testing.T, codes []T, test func(*testing.T, []T)) {
	t.Helper()
	for part := range slices.Chunk(codes, 12) {
		t.Run(fmt.Sprint("from ", part[0]), func(t *testing.T) {
			t.Parallel()
			test(t, part)
		})
	}
}

// awaitRows waits until each row is stored, and fails if the bridge ends instead.
func awaitRows(t *testing.T, s *env.System, bridge *testkit.Process, after any) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool {
		if !bridge.Running() {
			t.Fatalf("the bridge has ended after %v", after)
		}
		stored, _ := s.Stored()
		return int(stored) >= s.Rows(t)
	}, "every row is stored after %v", after)
}

func wantClean(t *testing.T, s *env.System) {
	t.Helper()
	if report := s.Compare(t); !report.Clean() {
		t.Error(report)
	}
}

// documentedStates returns the SQLSTATEs that the manual lists as reasons to end.
func documentedStates(t *testing.T) []string {
	t.Helper()
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "### When a running bridge exits")
	section, _, _ = strings.Cut(section, "\n#")
	return regexp.MustCompile(`\b\d[\dA-Z]{4}\b`).FindAllString(section, -1)
}

// everyClass has an SQLSTATE of each class of errors in PostgreSQL 18, further ones that platforms cause, and one of no known class.
const everyClass = `03000 08006 08P01 09000 0A000 0B000 0F000 0L000 0P000 0Z000 10608 20000 21000 22000 23000 24000 25000 25006 25P03 26000 27000 28000 28P01
	2B000 2D000 2F000 34000 38000 39000 3B000 3D000 40001 40P01 42000 44000 53100 53300 53400 54001 55000 55P03 57014 57P01 57P04 58030 72000 F0000 HV000
	P0001 XX000 XX001 ZZ999`

func TestOnlyDocumentedSQLStatesEndARunningBridge(t *testing.T) {
	ending := documentedStates(t)
	codes := append(strings.Fields(everyClass), ending...)
	if !testkit.IsLong() {
		codes = []string{"57014", "XX000", ending[0]}
	}
	eachKind(t, func(t *testing.T, mode env.Mode) {
		inParts(t, codes, func(t *testing.T, codes []string) {
			proxy := &sqlStates{clients: map[net.Conn]bool{}}
			s := env.New(t, env.Options{Mode: mode, Through: func(pg, nats string) (string, string) { return intercept(t, pg, proxy.serve), nats }})
			bridge := s.Start(t)
			for _, code := range codes {
				proxy.fail(code)
				testkit.Exec(t, s.URL, insert)
				if slices.Contains(ending, code) {
					if got := bridge.Wait(t, timeout); got != exitcode.Postgres {
						t.Fatalf("the bridge ends with %d after %s", got, code)
					}
					proxy.heal()
					bridge = s.Start(t)
				} else {
					named := regexp.MustCompile(`session failed; retrying.*SQLSTATE ` + code)
					testkit.Eventually(t, timeout, func() bool { return !bridge.Running() || named.MatchString(bridge.Log()) }, "the log names %s", code)
					proxy.heal()
				}
				awaitRows(t, s, bridge, code)
			}
			wantClean(t, s)
		})
	})
}

func TestNoJetStreamErrorCodeEndsARunningBridge(t *testing.T) {
	// These two state facts, which are tested elsewhere: the stream is lost, and the row is too large for it.
	codes := slices.DeleteFunc(slices.Sorted(maps.Keys(server.ApiErrors)), func(code server.ErrorIdentifier) bool {
		return code == server.JSStreamNotFoundErr || code == server.JSStreamMessageExceedsMaximumErr
	})
	if !testkit.IsLong() {
		codes = []server.ErrorIdentifier{server.JSBadRequestErr, server.JSNotEnabledForAccountErr}
	}
	eachKind(t, func(t *testing.T, mode env.Mode) {
		inParts(t, codes, func(t *testing.T, codes []server.ErrorIdentifier) {
			proxy := &jetStreamErrors{pending: map[string]string{}}
			s := env.New(t, env.Options{
				Mode: mode, Config: strings.Replace(env.Config, "2s", "2m", 1),
				Through: func(pg, nats string) (string, string) { return pg, intercept(t, nats, proxy.serve) },
			})
			bridge := s.Start(t)
			for _, code := range codes {
				// The acknowledgements of a row and of a record, and the state of a stream.
				for _, answer := range []string{`{"stream":"OUTBOX"`, `{"stream":"KV_`, "stream_info_response"} {
					proxy.replace(answer, server.ApiErrors[code].Code, int(code))
				}
				testkit.Exec(t, s.URL, insert)
				testkit.Eventually(t, timeout, func() bool { return proxy.done() || !bridge.Running() }, "the bridge gets %d", code)
				testkit.Exec(t, s.URL, insert)
				awaitRows(t, s, bridge, code)
			}
			wantClean(t, s)
		})
	})
}
