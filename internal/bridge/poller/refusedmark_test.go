package poller_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRefusedMarkIsNamedAndRepeatsNothing(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const archive = `CREATE TABLE archive (id uuid);
		CREATE FUNCTION archive() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
		CREATE TRIGGER harmless AFTER UPDATE OR DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION archive();
		CREATE FUNCTION "Keep"() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO archive VALUES (OLD.id); RETURN NULL; END';
		CREATE TRIGGER keep_copy AFTER UPDATE OR DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION "Keep"()`
	// Without allow, the statement at the end of the advice is run.
	for name, c := range map[string]struct{ published, refuse, named, allow string }{
		"check": {
			"mark", "ALTER TABLE outbox ADD CONSTRAINT refuses CHECK (published_at IS NULL OR event_type <> '2')",
			"the constraint refuses", "ALTER TABLE outbox DROP CONSTRAINT refuses",
		},
		"deferred foreign key": {
			"delete", `CREATE TABLE child (id uuid CONSTRAINT refuses REFERENCES outbox (id) DEFERRABLE INITIALLY DEFERRED);
				INSERT INTO child SELECT id FROM outbox WHERE event_type = '2'`,
			"the constraint refuses", "DROP TABLE child",
		},
		"trigger of a mark":     {"mark", archive, "the trigger keep_copy on public.outbox", ""},
		"trigger of a deletion": {"delete", archive, "the trigger keep_copy on public.outbox", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "check" || name == "trigger of a deletion" { // the others have each cause and each way to finish a row
				testkit.Long(t)
			}
			t.Parallel()
			e := newParkingEnv(t)
			e.role.Expect("archive")
			config := pollConfig + "poll: {published: " + c.published + "}\n"
			e.grant(config)
			for n := 1; n <= 3; n++ {
				e.Insert("a", n, 10)
			}
			testkit.Exec(t, e.URL, c.refuse)

			err := e.start(config).wait()
			advice := exitcode.Hint(err)
			if exitcode.Code(err) != exitcode.Postgres || !strings.Contains(advice, c.named) {
				t.Fatalf("the bridge ends with %v, and advises: %s", err, advice)
			}

			if c.allow == "" {
				c.allow = advice[strings.Index(advice, "ALTER FUNCTION"):]
			}
			testkit.Exec(t, e.URL, c.allow)
			e.waitForDuplicateWindow()
			e.start(config)
			e.wantUnpublished("")
			e.WantEvents("a", "1 2 3")
		})
	}
}
