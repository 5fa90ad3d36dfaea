package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// piersSystem publishes the table piers, with only the rights that init prints.
type piersSystem struct {
	*env.System
	stream *mirror.Stream
}

func newPiersSystem(t *testing.T, setup, members string) *piersSystem {
	t.Helper()
	s := env.New(t, env.Options{Config: env.Config + "slot: {snapshot: publish}\ntables: [{table: public.piers, " + members + "}]\n", Setup: setup})
	return &piersSystem{s, mirror.NewStream(s.JS, env.Stream)}
}

func (s *piersSystem) messages(t *testing.T) []*mirror.Message {
	t.Helper()
	return s.stream.Of(t, "public.piers")
}

// await waits for so many complete copies, and until a consumer of all messages has the rows of a query.
func (s *piersSystem) await(t *testing.T, copies int, query string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return len(mirror.Copies(s.messages(t))) >= copies }, "the table is copied %d times", copies)
	mirror.Await(t, time.Minute, "piers", mirror.Select(t, s.URL, query), func() []*mirror.Message { return s.messages(t) }, nil)
}

// output runs a command, and checks whether it succeeds and what it prints.
func (s *piersSystem) output(t *testing.T, succeeds bool, want string, args ...string) string {
	t.Helper()
	code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: args, Config: s.Config})
	if (code == 0) != succeeds || !strings.Contains(out, want) {
		t.Fatalf("%v: exit code %d, want %q in:\n%s", args, code, want, out)
	}
	return out
}

func TestRenamedColumnKeepsItsPublishedName(t *testing.T) {
	t.Parallel()
	s := newPiersSystem(t, `CREATE TABLE piers (id int PRIMARY KEY, name text, owner text);
		INSERT INTO piers SELECT n, 'pier', 'Ann' FROM generate_series(1, 3) AS n`, "columns: [name, owner]")
	bridge := s.Start(t)
	s.await(t, 1, "SELECT id AS key, name, owner FROM piers")
	env.Stop(t, bridge)

	// The slot has changes with both names.
	testkit.Exec(t, s.URL, "UPDATE piers SET owner = 'Bob' WHERE id = 1; INSERT INTO piers VALUES (4, 'pier', 'Cem')")
	testkit.Exec(t, s.URL, "ALTER TABLE piers RENAME owner TO owner_name; UPDATE piers SET owner_name = 'Dana' WHERE id = 2")
	s.Config = strings.Replace(s.Config, "[name, owner]", "[name, {owner: owner_name}]", 1)
	bridge = s.Start(t)
	const query = "SELECT id AS key, name, owner_name AS owner FROM piers"
	s.await(t, 2, query)
	testkit.Exec(t, s.URL, "UPDATE piers SET owner_name = 'Eve' WHERE id = 3")
	s.await(t, 2, query)
	for _, m := range s.messages(t) {
		if _, renamed := m.Properties["owner_name"]; renamed || m.Marker == "" && m.Properties["owner"] == nil {
			t.Errorf("%s of row %s has the properties %v, and leaves %v unchanged", m.Action, m.Key, m.Properties, m.Unchanged)
		}
	}
	s.output(t, true, "published", "explain", "public.piers:3")
	env.Stop(t, bridge)

	copies := len(mirror.Copies(s.messages(t)))
	s.Config = strings.Replace(s.Config, "{owner: ", "{holder: ", 1)
	bridge = s.Start(t)
	s.await(t, copies+1, "SELECT id AS key, name, owner_name AS holder FROM piers")
	env.Stop(t, bridge)

	s.Config = strings.Replace(s.Config, "{holder: ", "{id: ", 1)
	s.output(t, false, "columns id and owner_name are both published as id", "doctor")
}
