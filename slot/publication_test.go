package slot

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func ensure(t testing.TB, c Config, create bool) (bool, error) {
	t.Helper()
	return EnsurePublication(t.Context(), testkit.Connect(t, c.URL), c.Publication, c.Tables, create)
}

func TestPublicationIsCreatedOnceForInsertsAndUpdates(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	if created, err := ensure(t, c, true); created || err != nil {
		t.Fatalf("created again: %v, %v", created, err)
	}
	kind := testkit.Value[string](t, c.URL, `SELECT concat_ws(',', pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot) FROM pg_publication`)
	if kind != "t,t,f,f,t" {
		t.Fatalf("insert,update,delete,truncate,via root: %s", kind)
	}
	c.Publication = `we"ird, name`
	if created, err := ensure(t, c, true); !created || err != nil {
		t.Fatalf("a name that needs quotes: %v, %v", created, err)
	}
	if _, err := CreateSlot(t.Context(), slotlock.None, c, false); err != nil {
		t.Fatal(err)
	}
	rec := &recorder{}
	r := startSession(t, c, rec)
	insert(t, c, "one")
	awaitRows(t, rec, 1)
	r.stop(t)
}

func TestIncompletePublicationIsDriftWithAWorkingFix(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	changes := map[string]string{
		"does not exist":      `DROP PUBLICATION tidegate`,
		"does not publish":    `ALTER PUBLICATION tidegate SET TABLE other`,
		"not publish inserts": `ALTER PUBLICATION tidegate SET (publish = 'update')`,
	}
	if serverVersion(t, pg) >= 15 { // earlier versions have no row filters
		changes["publishes only the row"] = `ALTER PUBLICATION tidegate SET TABLE other, outbox WHERE (id > 7)`
	}
	c := newConfig(t, pg)
	c.Tables = []string{"public.other", "public.outbox"}
	testkit.Exec(t, c.URL, `CREATE TABLE other (id int); ALTER PUBLICATION tidegate ADD TABLE other`)
	for name, change := range changes {
		testkit.Exec(t, c.URL, change)
		_, err := ensure(t, c, false)
		var drift *DriftError
		if !errors.As(err, &drift) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if overwrites := strings.Contains(drift.Fix, "DROP"); overwrites != strings.Contains(Explain(err), "another program reads") {
			t.Errorf("hint %q", Explain(err))
		}
		dropped := strings.HasPrefix(change, "DROP")
		if errors.Is(err, ErrPublicationMissing) != dropped || drift.FixIsSQL == dropped {
			t.Errorf("%s: marked as missing: %t, as SQL: %t", name, errors.Is(err, ErrPublicationMissing), drift.FixIsSQL)
		}
		fix := drift.Fix
		if dropped {
			fix = CreatePublicationSQL(c.Publication, c.Tables, false)
		}
		if !strings.HasPrefix(drift.Fix, fix) {
			t.Errorf("%s: the fix is %q", name, drift.Fix)
		}
		testkit.Exec(t, c.URL, fix)
		if _, err := ensure(t, c, false); err != nil {
			t.Errorf("%s: after %s: %v", name, fix, err)
		}
	}
}

func TestExistingPublicationIsNotAltered(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, `CREATE TABLE other (id int); ALTER PUBLICATION tidegate SET TABLE other`)
	var drift *DriftError
	if created, err := ensure(t, c, true); created || !errors.As(err, &drift) {
		t.Fatalf("%v, %v", created, err)
	}
	if got := testkit.Column[string](t, c.URL, `SELECT tablename::text FROM pg_publication_tables`); len(got) != 1 || got[0] != "other" {
		t.Fatalf("the publication has %v", got)
	}
}

func TestPublicationOfPartitionsWithoutTheirRootIsDrift(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, `CREATE TABLE parted (id int, payload text) PARTITION BY RANGE (id);
		CREATE TABLE parted_1 PARTITION OF parted FOR VALUES FROM (1) TO (100)`)
	c.Tables, c.Publication = []string{"public.parted"}, "parted"
	if _, err := ensure(t, c, true); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, c.URL, `ALTER PUBLICATION parted SET (publish_via_partition_root = false)`)
	var drift *DriftError
	if _, err := ensure(t, c, false); !errors.As(err, &drift) || !strings.Contains(Explain(err), "publish_via_partition_root = true") {
		t.Fatalf("%v", err)
	}
}

func TestTablesThatCannotBePublishedAreRefused(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newConfig(t, pg)
	testkit.Exec(t, c.URL, `CREATE UNLOGGED TABLE fast (id int); CREATE VIEW seen AS SELECT 1; CREATE SCHEMA "odd.one";
		CREATE TABLE parent (); CREATE TABLE child () INHERITS (parent);
		CREATE TABLE parted (id int) PARTITION BY LIST (id); CREATE TABLE middle PARTITION OF parted DEFAULT PARTITION BY LIST (id);
		CREATE UNLOGGED TABLE leaf PARTITION OF middle DEFAULT`)
	for table, text := range map[string]string{
		"public.absent": "does not exist", "public.fast": "unlogged", "public.seen": "no table", "nodot": "does not exist",
		"public.parent": "inherit", "public.parted": "unlogged",
	} {
		c.Tables = []string{"public.outbox", table}
		_, err := ensure(t, c, true)
		wantRefused(t, err, text, "")
		if refused, _ := errors.AsType[*RefusedError](err); refused.Table != table || refused.FixIsSQL != (text == "unlogged") {
			t.Errorf("%s: marked with table %q, as SQL: %t", table, refused.Table, refused.FixIsSQL)
		}
	}
}

func TestRoleThatDoesNotOwnTheTableGetsTheSQLForItsOwner(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, `DROP PUBLICATION tidegate`)
	other := asRole(t, c, "REPLICATION")
	_, err := ensure(t, other, true)
	wantRefused(t, err, "permission denied", `CREATE PUBLICATION "tidegate" FOR TABLE "public"."outbox"`)
	_, sql, _ := strings.Cut(Explain(err), "run: ")
	testkit.Exec(t, c.URL, sql)
	if _, err := ensure(t, other, true); err != nil {
		t.Fatal(err)
	}
}

func TestARowFilterIsJudgedWhileItsTableIsLocked(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	if serverVersion(t, pg) < 15 {
		t.Skip("earlier versions have no row filters")
	}
	c := newConfig(t, pg)
	wantSeen := func(want string) {
		t.Helper()
		_, err := ensure(t, c, false)
		if drift, is := errors.AsType[*DriftError](err); !is || !strings.HasSuffix(drift.Seen, want) {
			t.Errorf("got %v, want drift with %q", err, want)
		}
	}
	testkit.Exec(t, c.URL, "ALTER PUBLICATION tidegate SET TABLE outbox WHERE (id > 7)")
	wantSeen("with (id > 7)")

	if _, err := testkit.Connect(t, c.URL).Exec(t.Context(), "BEGIN; LOCK outbox"); err != nil {
		t.Fatal(err)
	}
	wantSeen("with a row filter")

	testkit.Exec(t, c.URL, "ALTER PUBLICATION tidegate ADD TABLES IN SCHEMA public")
	if _, err := ensure(t, c, false); err != nil {
		t.Errorf("the schema is published, so the filter does not apply: %v", err)
	}
}

func TestTheFixThatAddsAnOutboxKeepsItsUpdatesWorking(t *testing.T) {
	for create, afterwards := range map[string]string{
		"CREATE TABLE other (id int)":                        "",
		"CREATE TABLE other (id int) PARTITION BY LIST (id)": "CREATE TABLE part PARTITION OF other DEFAULT;",
	} {
		c := newConfig(t, testkit.SharedPostgres(t))
		c.Tables = append(c.Tables, "public.other")
		testkit.Exec(t, c.URL, create)
		_, err := ensure(t, c, false)
		drift, is := errors.AsType[*DriftError](err)
		if !is {
			t.Fatal(err)
		}
		testkit.Exec(t, c.URL, drift.Fix+";"+afterwards+"INSERT INTO other VALUES (1); UPDATE other SET id = 2")
		if _, err := ensure(t, c, false); err != nil {
			t.Error(err)
		}
	}
}
