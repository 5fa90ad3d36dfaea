package migrations_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func (c *captureTest) wantFault(want string) {
	c.Helper()
	faults, err := capture.Faults(c.Context(), c.conn, map[string]string{"public.outbox": "", "public.feature_outbox": "public.towns"})
	if err != nil || (len(faults) == 0) != (want == "") || !strings.Contains(fmt.Sprint(faults), want) {
		c.Errorf("faults %v, %v; want %q", faults, err, want)
	}
}

func TestLastCapturedEventAgreesWithTheTable(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE crew (id int PRIMARY KEY); INSERT INTO crew VALUES (1), (2);
		CREATE TABLE jobs (r int PRIMARY KEY, told int REFERENCES crew ON DELETE CASCADE, payload int REFERENCES crew ON DELETE SET NULL);
		INSERT INTO jobs VALUES (7, 2, 1), (8, NULL, NULL); ALTER TABLE features ADD r int`)
	c.create(migrations.Capture{Table: "jobs", Columns: []string{"payload"}})
	c.create(migrations.Capture{Table: "features"})
	last := func(events string) string { return events[strings.LastIndex(events, "\n")+1:] }
	c.exec("DELETE FROM crew")
	c.want(last(c.events()), `removed 7 {"payload": null}`)
	const replace = "WITH gone AS (DELETE FROM jobs RETURNING r) INSERT INTO jobs SELECT r FROM gone"
	c.exec(replace)
	c.want(last(c.events()), `created 8 {"payload": null}`)
	c.exec("BEGIN; INSERT INTO features (id) VALUES (1); SAVEPOINT a; UPDATE features SET r = 1; COMMIT")
	c.want(c.features(), "created 1 1\nchanged 1 1")
	c.exec("WITH gone AS (DELETE FROM features RETURNING id) INSERT INTO features (id, version) SELECT id, 5 FROM gone")
	c.want(last(c.features()), "created 1 5")
	c.want(strings.Join(c.warnings, "\n"), "")

	c.exec("ALTER TABLE outbox RENAME TO away", replace, "ALTER TABLE away RENAME TO outbox")
	if _, err := capture.Retry(t.Context(), c.conn); err != nil {
		t.Fatal(err)
	}
	c.want(last(c.events()), `created 8 {"payload": null}`)
}

func TestCaptureResumesAfterALockTimeout(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE berths (id int PRIMARY KEY, n int)")
	c.create(migrations.Capture{Table: "berths", Columns: []string{"n"}})
	other := connect(t, c.url)
	exec(t, other, "BEGIN; LOCK outbox")
	c.exec("SET lock_timeout = '10ms'", "INSERT INTO berths VALUES (1, 1)", "RESET lock_timeout")
	c.wantFault("changes wait")

	// A retry that is not committed neither blocks a writer nor is overtaken, and its rollback loses nothing.
	if n, err := capture.Retry(t.Context(), other); n != 1 || err != nil {
		t.Fatalf("retried %d: %v", n, err)
	}
	c.exec("UPDATE berths SET n = 2")
	exec(t, other, "ROLLBACK")
	c.exec("UPDATE berths SET n = 3")
	c.want(c.events(), "created 1 {\"n\": 1}\nchanged 1 {\"n\": 2}\nchanged 1 {\"n\": 3}")
	c.wantFault("")
}

func TestCapturesThatCollideOrEndAreReported(t *testing.T) {
	const table = "CREATE TABLE towns (id int PRIMARY KEY, rev int, geom geometry); INSERT INTO towns VALUES (1)"
	c := newCaptureTest(t, table)
	towns := migrations.Capture{Table: "towns", Version: "rev"}
	c.create(towns)
	finds, _, err := detect.Outboxes(t.Context(), c.conn, nil)
	if err != nil || finds[0].Feature.Table != "public.towns" || finds[0].Feature.Version != "rev" {
		t.Errorf("init finds %+v, %v", finds, err)
	}
	for _, second := range []migrations.Capture{{Table: "features"}, {Table: "towns", Columns: []string{"id"}}} {
		var refused *migrations.CaptureError
		if _, err := second.Create(t.Context(), c.url); !errors.As(err, &refused) {
			t.Errorf("%+v: %v", second, err)
		}
	}
	for sql, want := range map[string]string{
		"DROP TABLE towns; " + table:                    "has ended",
		"ALTER TABLE towns DISABLE TRIGGER USER":        "disabled",
		"DROP TRIGGER tidegate_capture_delete ON towns": "missing",
	} {
		c.exec(sql)
		c.wantFault(want)
		c.create(towns)
		c.wantFault("")
	}
	c.exec("DELETE FROM towns")
	if r := c.create(migrations.Capture{Table: "features"}); r.Warning == "" {
		t.Error("no warning of a shared outbox")
	}
	c.wantFault("published as changes of public.towns")
	c.exec("CREATE TABLE piers (id int PRIMARY KEY, version int, geom geometry)")
	if r := c.create(migrations.Capture{Table: "piers"}); strings.Count(r.Warning, "already gets") != 2 {
		t.Errorf("warning %q, want one for each other table", r.Warning)
	}
}

func TestReleasedCaptureIsRecognizedAsOutdated(t *testing.T) {
	c := newCaptureTest(t, "CREATE TABLE orders (id int PRIMARY KEY, total int, version int)", released(t, "format2_capture"))
	for _, current := range []bool{false, true} {
		all, err := capture.List(t.Context(), c.conn)
		if err != nil || len(all) != 1 || all[0].Current != current || all[0].Outbox != "public.outbox" {
			t.Errorf("%+v, %v", all, err)
		}
		c.wantFault("")
		c.create(migrations.Capture{Table: "orders", Columns: []string{"total"}})
	}
}
