// Package upgrade_test checks that today's program continues where a released one has stopped. The tests with the build tag upgrade run the
// released programs (make test-upgrade). The others open state that those have written.
package upgrade_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	source          = "app"
	stream          = "OUTBOX"
	duplicateWindow = time.Second
	timeout         = time.Minute
)

// The aggregates with a parked row, named after what becomes of it.
const (
	retried          = "retried"           // by today's program
	discarded        = "discarded"         // by today's program
	discardedBefore  = "discarded-before"  // by the release
	retryRequested   = "retry-requested"   // by the release's command, while no bridge runs
	discardRequested = "discard-requested" // likewise
	withoutValues    = "without-values"    // larger than the release's publish.max_row; retried by today's program
)

// system is an installation: a database, a nats-server and a configuration.
type system struct {
	testing.TB
	url    string // of the database's owner
	nats   *testkit.NATSServer
	js     jetstream.JetStream
	config string
	// ownConfigs replaces config for some programs.
	ownConfigs map[*testkit.Program]string
	env        map[string]string
	tables     []audit.Table
	// undated is set if the stream has message ids of format 1, which lack the @time of rows with an integer id. Ids are then compared
	// without it, so a row that is stored under both is a duplicate.
	undated bool
}

// serialTable creates an application's own outbox, with integer ids.
const serialTable = `CREATE TABLE serial_outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL,
	event_type text NOT NULL, payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`

var serialOutbox = audit.Table{
	Source: source, Name: "public.serial_outbox", ID: "id", CreatedAt: "created_at",
	AggregateType: "aggregate_type", AggregateID: "aggregate_id", OrderBy: "id",
}

// newSystem starts empty servers.
func newSystem(t *testing.T, kind, config string) *system {
	t.Helper()
	server := testkit.NATS(t)
	s := &system{TB: t, url: testkit.Postgres(t).PlainDatabase(t), nats: server, js: server.JetStream(t)}
	s.configure(kind, s.url, config)
	return s
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// configure sets the configuration: what all tests share, and the keys in more.
func (s *system) configure(kind, postgresURL, more string) {
	s.config = fmt.Sprintf("source: {name: %s, kind: %s}\npostgres: {url: %q}\nnats: {url: %q}\nstreams: [{name: %s, duplicate_window: %v}]\n%s",
		source, kind, postgresURL, s.nats.BridgeURL(), stream, duplicateWindow, more)
}

func (s *system) exec(sql string, args ...any) {
	s.Helper()
	testkit.Exec(s, s.url, sql, args...)
}

func (s *system) start(p *testkit.Program, args ...string) *testkit.Process {
	s.Helper()
	return p.Start(s, testkit.Call{Args: args, Config: cmp.Or(s.ownConfigs[p], s.config), Env: s.env})
}

// command runs a command that must succeed, and returns its output.
func (s *system) command(p *testkit.Program, args ...string) string {
	s.Helper()
	process := s.start(p, args...)
	if code := process.Wait(s, 2*timeout); code != 0 {
		s.Fatalf("%s %v: exit code %d:\n%s", p.Path(), args, code, process.Log())
	}
	return process.Log()
}

func (s *system) stream(name string) jetstream.Stream {
	s.Helper()
	st, err := s.js.Stream(s.Context(), name)
	must(s, err)
	return st
}

// appliedTable creates the table to which the consumer writes.
const appliedTable = "CREATE TABLE applied (seq bigserial, msg_id text, aggregate_type text, aggregate_id text)"

// partitioned is the subject with which the consumer applies all messages in four partitions.
const partitioned = "{partition:4}.>"

func (s *system) consume(consumer *testkit.Program, subjects ...string) *testkit.Process {
	s.Helper()
	return consumer.Start(s, testkit.Call{Args: append([]string{s.url, s.nats.URL()}, subjects...)})
}

// applied returns the events that the consumer has applied, in that order.
func (s *system) applied() []audit.Message {
	s.Helper()
	return testkit.Column[audit.Message](s, s.url, `SELECT json_build_object('Sequence', seq, 'ID', msg_id,
		'AggregateType', aggregate_type, 'AggregateID', aggregate_id) FROM applied ORDER BY seq`)
}

// limitMessages sets the stream's max_msg_size; -1 is no limit.
func (s *system) limitMessages(bytes int32) {
	s.Helper()
	config := s.stream(stream).CachedInfo().Config
	config.MaxMsgSize = bytes
	_, err := s.js.UpdateStream(s.Context(), config)
	must(s, err)
}

// awaitDuplicateWindow waits until JetStream has forgotten all message ids, so that only the bridge can prevent duplicates.
func (s *system) awaitDuplicateWindow() {
	s.Helper()
	testkit.AwaitForgottenIDs(s, s.js, stream)
}

// parkedRow holds the fields of tidegate parked list --json that every release prints.
type parkedRow struct {
	Table       string `json:"table"`
	RowID       string `json:"row_id"`
	AggregateID string `json:"aggregate_id"`
	EventType   string `json:"event_type"`
}

func (r parkedRow) ref() string { return r.Table + ":" + r.RowID }

// listed returns the rows that a program lists in a state, in its order. With aggregate ids, it returns only the rows of those.
func (s *system) listed(p *testkit.Program, state string, aggregates ...string) []parkedRow {
	s.Helper()
	out := s.command(p, "parked", "list", "--json", "--limit", "0", "--state", state)
	var list struct{ Rows []parkedRow }
	s.decode(out, &list)
	return slices.DeleteFunc(list.Rows, func(r parkedRow) bool { return aggregates != nil && !slices.Contains(aggregates, r.AggregateID) })
}

// decode reads the indented JSON in a command's output, which may begin with warnings.
func (s *system) decode(out string, into any) {
	s.Helper()
	if err := json.NewDecoder(strings.NewReader(out[max(0, strings.Index(out, "{\n")):])).Decode(into); err != nil {
		s.Fatalf("%v:\n%s", err, out)
	}
}
