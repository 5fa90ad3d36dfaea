package migrations_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// wantOnlyFault checks the words of the only fault that status reports. Without words, there must be none.
func (c *captureTest) wantOnlyFault(words string) {
	c.Helper()
	faults, err := capture.Faults(c.Context(), c.conn, map[string]string{"public.outbox": ""})
	if err != nil || len(faults) != min(len(words), 1) || words != "" && !strings.Contains(faults[0].Why+"; "+faults[0].Fix, words) {
		c.Fatalf("the faults are %+v, %v; want %q", faults, err, words)
	}
}

func newPartitionedCapture(t *testing.T) (*captureTest, migrations.Capture) {
	t.Helper()
	c := newCaptureTest(t, "CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE parts_1 PARTITION OF parts FOR VALUES IN (1)")
	parts := migrations.Capture{Table: "parts", Columns: []string{"id"}}
	c.create(parts)
	c.wantOnlyFault("")
	return c, parts
}

func TestANewPartitionIsReportedUntilItHasTheTriggers(t *testing.T) {
	c, parts := newPartitionedCapture(t)
	job, err := parts.ExtendToPartitionsSQL(t.Context(), c.url)
	if err != nil {
		t.Fatal(err)
	}

	c.exec("CREATE TABLE parts_2 PARTITION OF parts FOR VALUES IN (2)")
	c.wantOnlyFault("--partitions")
	if r, err := parts.ExtendToPartitions(t.Context(), c.url); err != nil || !r.Changed {
		t.Fatalf("%+v, %v", r, err)
	}
	c.wantOnlyFault("")
	c.exec("CREATE TABLE parts_3 PARTITION OF parts FOR VALUES IN (3)", job, "INSERT INTO parts_2 VALUES (2)", "INSERT INTO parts_3 VALUES (3)")
	c.wantOnlyFault("")
	c.want(c.events(), "created 2 {\"id\": 2}\ncreated 3 {\"id\": 3}")
}

func TestANewPartitionHidesNoWrongTenant(t *testing.T) {
	c, _ := newPartitionedCapture(t)
	c.exec("ALTER TABLE outbox ADD tenant text DEFAULT current_schema()", "CREATE TABLE parts_2 PARTITION OF parts FOR VALUES IN (2)")
	c.wantOnlyFault("wrong tenant")
}

func TestADetachedPartitionIsATableOfItsOwn(t *testing.T) {
	c, _ := newPartitionedCapture(t)
	c.exec("ALTER TABLE parts DETACH PARTITION parts_1", "INSERT INTO parts_1 VALUES (1)", "TRUNCATE parts_1")
	c.want(c.events(), "")
	c.wantOnlyFault("")

	c.create(migrations.Capture{Table: "parts_1", Columns: []string{"own=id"}})
	c.exec("CREATE TABLE others PARTITION OF parts DEFAULT", "INSERT INTO parts_1 VALUES (1)", "INSERT INTO parts VALUES (2)")
	c.want(c.events(), "created 1 {\"own\": 1}\ncreated 2 {\"id\": 2}")
}

func TestRowsThatMoveFromTheDefaultPartitionAreNotRemoved(t *testing.T) {
	c, parts := newPartitionedCapture(t)
	c.exec("CREATE TABLE others PARTITION OF parts DEFAULT", "INSERT INTO parts VALUES (2), (3), (4)", "TRUNCATE outbox")
	c.create(parts)
	c.exec(`CREATE TABLE parts_2 (LIKE parts); WITH moved AS (DELETE FROM others RETURNING *) INSERT INTO parts_2 SELECT * FROM moved WHERE id = 2;
		ALTER TABLE parts ATTACH PARTITION parts_2 FOR VALUES IN (2)`, "INSERT INTO parts VALUES (4)")
	if n, err := capture.Retry(t.Context(), c.conn); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	c.want(c.events(), "removed 4 {\"id\": 4}\ncreated 4 {\"id\": 4}\nremoved 3 {\"id\": 3}")
}

func TestATruncateReadsThePartitionsWhoseTriggersWriteNothing(t *testing.T) {
	for name, sql := range map[string]string{
		"of another table": `ALTER TABLE parts DETACH PARTITION parts_1; ALTER TABLE archive ATTACH PARTITION parts_1 FOR VALUES IN (1); TRUNCATE archive`,
		"not for replicas": `ALTER TABLE parts ENABLE ALWAYS TRIGGER tidegate_capture_truncate; SET LOCAL session_replication_role = replica; TRUNCATE parts`,
	} {
		t.Run(name, func(t *testing.T) {
			c, _ := newPartitionedCapture(t)
			c.exec("CREATE TABLE archive (id int PRIMARY KEY) PARTITION BY LIST (id)", "INSERT INTO parts VALUES (1)", "TRUNCATE outbox")
			c.create(migrations.Capture{Table: "archive", Columns: []string{"id"}})
			c.exec(sql)
			c.want(c.events(), "removed 1 {\"id\": 1}")
		})
	}
}

func TestAPartitionMayHaveAnotherOwner(t *testing.T) {
	c := newCaptureTest(t)
	owner := testkit.SharedPostgres(t).Owner(t, c.url)
	role := testkit.Value[string](t, owner, "SELECT current_user::text")
	testkit.Exec(t, owner, "CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY LIST (id)")
	c.exec("GRANT INSERT ON outbox TO "+role, "CREATE TABLE theirs PARTITION OF parts FOR VALUES IN (1)")
	parts := migrations.Capture{Table: "parts", Columns: []string{"id"}}
	c.create(parts)
	c.exec("INSERT INTO theirs VALUES (1)", "TRUNCATE parts")
	c.want(c.events(), "created 1 {\"id\": 1}\nremoved 1 {\"id\": 1}")

	c.exec("CREATE TABLE later PARTITION OF parts FOR VALUES IN (2)")
	_, err := parts.ExtendToPartitions(t.Context(), owner)
	if refused, is := errors.AsType[*migrations.CaptureError](err); !is || !strings.Contains(refused.Hint, "ALTER TABLE public.later OWNER TO") {
		t.Fatal(err)
	}
}

func TestForcedRowSecurityHidesNoTruncateUnnoticed(t *testing.T) {
	c := newCaptureTest(t)
	owner := testkit.SharedPostgres(t).Owner(t, c.url)
	role := testkit.Value[string](t, owner, "SELECT current_user::text")
	testkit.Exec(t, owner, "CREATE TABLE prices (id int PRIMARY KEY); ALTER TABLE prices ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	prices := migrations.Capture{Table: "prices", Columns: []string{"id"}}

	c.exec("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	for _, hint := range []string{"GRANT INSERT", "BYPASSRLS"} {
		_, err := prices.Create(t.Context(), c.url)
		if refused, is := errors.AsType[*migrations.CaptureError](err); !is || !strings.Contains(refused.Hint, hint) {
			t.Fatalf("%v, want the hint %s", err, hint)
		}
		c.exec("GRANT INSERT ON outbox TO " + role)
	}
	c.exec("ALTER TABLE outbox DISABLE ROW LEVEL SECURITY")
	c.create(prices)

	c.exec("TRUNCATE prices", "INSERT INTO prices VALUES (1)")
	c.wantOnlyFault("")
	c.exec("TRUNCATE prices", "INSERT INTO prices VALUES (2)")
	c.want(c.events(), "created 1 {\"id\": 1}\ncreated 2 {\"id\": 2}")
	if r := c.create(prices); r.Waiting != 1 {
		t.Errorf("%+v", r)
	}
	c.wantOnlyFault("TRUNCATE")

	_, advice, _ := strings.Cut(testkit.Value[string](t, owner, "SELECT problem FROM tidegate.uncaptured"), "then run: ")
	testkit.Exec(t, owner, advice)
	c.wantOnlyFault("")
}
