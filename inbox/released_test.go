package inbox_test

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The fixture holds the tables and rows of a consumer of format 2. It has applied a-1 and b-5 and parked a-2, behind which a-3 waits.
// Never edit it.
func TestConsumerContinuesWithTablesOfFormat2(t *testing.T) {
	t.Parallel()
	fixture, err := os.ReadFile("testdata/format2.sql")
	if err != nil {
		t.Fatal(err)
	}
	e := newEnv(t, jetstream.StreamConfig{})
	testkit.Exec(t, e.url, "DROP SCHEMA tidegate_inbox CASCADE;"+string(fixture))
	// The times of the fixture must be in the past on every clock.
	testkit.Exec(t, e.url, "UPDATE tidegate_inbox.reader SET stored = 1; UPDATE tidegate_inbox.parked SET retry_at = now() WHERE retry_at IS NOT NULL")
	testkit.Exec(t, e.url, inbox.Schema)
	duplicate := message("b", 5)
	duplicate.Header.Del("Tidegate-Version") // only its id can show that it was applied
	e.publish(t, message("a", 4), duplicate, message("b", 4), message("b", 6))
	c := e.consumer(t, inbox.Config{DiscardStale: true}, record)
	start(t, c)
	e.waitApplied(t, "b", 6)
	e.waitApplied(t, "a")
	if n, err := c.Retry(t.Context()); n != 1 || err != nil {
		t.Fatalf("retried %d events: %v", n, err)
	}
	e.waitApplied(t, "a", 2, 3, 4)
}

// testdata/format3.sql is the Schema of format 3. Never edit it. test/upgrade fills it with the rows of a partitioned consumer.
func TestSchemaRunsInPiecesAndBringsReleasedTablesUpToDate(t *testing.T) {
	t.Parallel()
	describe := func(scripts ...string) []string {
		url := testkit.SharedPostgres(t).PlainDatabase(t)
		for _, script := range scripts {
			testkit.Exec(t, url, script)
		}
		return testkit.Column[string](t, url, `SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default)
			FROM information_schema.columns WHERE table_schema = 'tidegate_inbox'
			UNION SELECT indexdef FROM pg_indexes WHERE schemaname = 'tidegate_inbox' ORDER BY 1`)
	}
	want := describe(inbox.Schema)
	// Migration tools run each statement alone.
	if got := describe(regexp.MustCompile(`;[ \t]*(--.*)?\r?\n`).Split(inbox.Schema, -1)...); !slices.Equal(got, want) || len(got) == 0 {
		t.Errorf("in pieces it creates\n%q\nwant\n%q", got, want)
	}
	for _, name := range []string{"format2", "format3"} {
		fixture, err := os.ReadFile("testdata/" + name + ".sql")
		if err != nil {
			t.Fatal(err)
		}
		if got := describe(string(fixture), inbox.Schema); !slices.Equal(got, want) {
			t.Errorf("%s becomes\n%q\nwant\n%q", name, got, want)
		}
	}
}
