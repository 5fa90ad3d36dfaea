package maintain_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAdviceForATriggerWithoutPrivilegesWorks(t *testing.T) {
	t.Parallel()
	s := newScene(t, env.Options{Setup: `CREATE TABLE archive (id uuid);
		CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO archive VALUES (OLD.id); RETURN NULL; END';
		CREATE TRIGGER keep_copy AFTER DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION keep();`})
	s.Role.Expect("archive")
	s.Start(t)
	testkit.Exec(t, s.URL, strings.Replace(insertOld, "$1", "3", 1))
	m := maintainer(t, s)

	_, err := m.Run(t.Context())
	advice, sql, _ := strings.Cut(exitcode.Hint(err), "ALTER FUNCTION")
	if exitcode.Code(err) != exitcode.Postgres || !strings.Contains(advice, "the trigger keep_copy on public.outbox") {
		t.Fatalf("got %v, with the hint %q", err, advice)
	}

	testkit.Exec(t, s.URL, "ALTER FUNCTION"+sql)
	if r := run(t, m); r.Deleted != 3 {
		t.Errorf("deleted %d rows of 3", r.Deleted)
	}
}
