// Package versions_test checks what differs between the supported versions of PostgreSQL and nats-server, and what must not: the server's errors,
// and how the built bridge handles them. `make test-all` runs it on the installed PostgreSQL, `make test-versions` on every supported
// version. Nothing here needs PostGIS.
package versions_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// behavior holds the messages and properties of a version that differ from other versions.
type behavior struct {
	lostSlot      string
	noReplication string
	lowWAL        string // "": wal_level = replica is sufficient
	// publicationIsError: a missing publication ends the stream. Otherwise there is only a notice, and rows are skipped.
	publicationIsError bool
	// emptyTransactions: begin and commit are also sent for transactions without published changes.
	emptyTransactions bool
	// messages: logical messages are sent.
	messages bool
	// failover: slots can be synchronized to a standby.
	failover bool
}

const (
	lost13 = "cannot read from logical replication slot"
	lost16 = "can no longer get changes from replication slot"
	lost18 = "can no longer access replication slot"

	role13 = "must be superuser or replication role to start walsender"
	role16 = "permission denied to start WAL sender"

	wal13 = "logical decoding requires wal_level >= logical"
	wal17 = `logical decoding requires "wal_level" >= "logical"`
)

var versions = map[int]behavior{
	13: {lost13, role13, wal13, true, true, false, false},
	14: {lost13, role13, wal13, true, true, true, false},
	15: {lost13, role13, wal13, true, false, true, false},
	16: {lost16, role16, wal13, true, false, true, false},
	17: {lost16, role16, wal17, true, false, true, true},
	18: {lost18, role16, wal17, false, false, true, true},
	19: {lost18, role16, "", false, false, true, true},
}

// behaviorOf returns the entry for the server's version. An unknown version fails the test.
func behaviorOf(t *testing.T, pg *testkit.PG) behavior {
	t.Helper()
	version := testkit.Value[int](t, pg.URL("postgres"), "SELECT current_setting('server_version_num')::int / 10000")
	b, ok := versions[version]
	if !ok {
		t.Fatalf("PostgreSQL %d is not in the table of versions", version)
	}
	return b
}
