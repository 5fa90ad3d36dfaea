package slot

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func ensureFeatures(t testing.TB, c Config, create bool) error {
	t.Helper()
	c.Features = "features"
	_, err := EnsureFeatures(t.Context(), testkit.Connect(t, c.URL), c, create)
	return err
}

// A table is refused exactly if PostgreSQL would reject its updates and deletes once it is published.
func TestExceptedFeatureTableIsNotPublished(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE piers (id int PRIMARY KEY)")
	create := "CREATE PUBLICATION features" // the nearest that older servers have
	if testkit.Value[bool](t, url, "SELECT current_setting('server_version_num')::int >= 190000") {
		create += " FOR ALL TABLES EXCEPT (TABLE piers)"
	}
	testkit.Exec(t, url, create)
	conn := testkit.Connect(t, url)
	c := Config{Publication: "outboxes", Features: "features", FeatureTables: []string{"public.piers"}}
	_, err := EnsureFeatures(t.Context(), conn, c, false)
	drift, is := errors.AsType[*DriftError](err)
	if !is {
		t.Fatalf("got %v, want drift", err)
	}
	testkit.Exec(t, url, drift.Fix)
	if _, err := EnsureFeatures(t.Context(), conn, c, false); err != nil {
		t.Errorf("after %s: %v", drift.Fix, err)
	}
}

func TestFeaturesPublicationNeverBreaksUpdates(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	for name, tc := range map[string]struct {
		sql string
		fit bool
	}{
		"primary key":             {`CREATE TABLE features (id int PRIMARY KEY, v int)`, true},
		"no key":                  {`CREATE TABLE features (id int, v int)`, false},
		"unique, but not primary": {`CREATE TABLE features (id int NOT NULL UNIQUE, v int)`, false},
		"deferrable key":          {`CREATE TABLE features (id int PRIMARY KEY DEFERRABLE, v int)`, false},
		"identity nothing":        {`CREATE TABLE features (id int PRIMARY KEY, v int); ALTER TABLE features REPLICA IDENTITY NOTHING`, false},
		"identity full":           {`CREATE TABLE features (id int, v int); ALTER TABLE features REPLICA IDENTITY FULL`, true},
		"identity by an index":    {`CREATE TABLE features (id int NOT NULL, v int); CREATE UNIQUE INDEX u ON features (id); ALTER TABLE features REPLICA IDENTITY USING INDEX u`, true},
		"identity index dropped": {`CREATE TABLE features (id int PRIMARY KEY, v int); CREATE UNIQUE INDEX u ON features (id);
			ALTER TABLE features REPLICA IDENTITY USING INDEX u; DROP INDEX u`, false},
		"partitions with keys": {`CREATE TABLE features (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
			CREATE TABLE features_1 PARTITION OF features FOR VALUES FROM (0) TO (100)`, true},
		"partition without identity": {`CREATE TABLE features (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
			CREATE TABLE features_1 PARTITION OF features FOR VALUES FROM (0) TO (100); ALTER TABLE features_1 REPLICA IDENTITY NOTHING`, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newConfig(t, pg)
			c.FeatureTables = []string{"public.features"}
			testkit.Exec(t, c.URL, tc.sql+`; INSERT INTO features VALUES (1, 1)`)
			err := ensureFeatures(t, c, true)
			if !tc.fit {
				wantRefused(t, err, "no replica identity", "REPLICA IDENTITY FULL")
				if refused, _ := errors.AsType[*RefusedError](err); !refused.NoReplicaIdentity || !strings.HasPrefix(refused.Table, "public.features") {
					t.Errorf("marked with table %q, as without identity: %t", refused.Table, refused.NoReplicaIdentity)
				}
			} else if err != nil {
				t.Error(err)
			}
			testkit.Exec(t, c.URL, `UPDATE features SET v = 2; DELETE FROM features`)
			if tc.fit {
				return
			}
			testkit.Exec(t, c.URL, `INSERT INTO features VALUES (1, 1); `+CreateFeaturesSQL("features", c.FeatureTables)) // by another client
			wantRefused(t, ensureFeatures(t, c, false), "no replica identity", "DROP TABLE")
			if _, err := testkit.Connect(t, c.URL).Exec(t.Context(), `UPDATE features SET v = 2`); err == nil {
				t.Error("PostgreSQL updates a table that is refused")
			}
		})
	}
}

func TestUnpublishedGeneratedColumnIsRefused(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newConfig(t, pg)
	c.FeatureTables = []string{"public.features"}
	testkit.Exec(t, c.URL, `CREATE TABLE features (id int PRIMARY KEY, v int, shape int GENERATED ALWAYS AS (v + 1) STORED)`)
	c.FeatureColumns = map[string][]string{"public.features": {"id", "v"}}
	if err := ensureFeatures(t, c, true); err != nil {
		t.Fatal(err)
	}
	c.FeatureColumns["public.features"] = []string{"id", "v", "shape"}
	if serverVersion(t, pg) >= 18 {
		if err := ensureFeatures(t, c, false); err != nil {
			t.Error(err)
		}
		testkit.Exec(t, c.URL, `ALTER PUBLICATION features SET (publish_generated_columns = none)`)
	}
	wantRefused(t, ensureFeatures(t, c, false), "its column shape is generated", "geometry: lookup")
}

func TestGeneratedColumnNeverBreaksUpdates(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	const full, stored = "ALTER TABLE features REPLICA IDENTITY FULL;", "ALTER TABLE features ADD g int GENERATED ALWAYS AS (v) STORED;"
	shared := func(c Config) string {
		return "ALTER PUBLICATION " + pgquote.Ident(c.Publication) + " ADD TABLE features;"
	}
	for name, tc := range map[string]struct {
		before, after, refused string
		shared                 bool
	}{
		"stored":                {before: full + stored},
		"added later":           {before: full, after: stored},
		"virtual":               {before: full + "ALTER TABLE features ADD g int GENERATED ALWAYS AS (v);", refused: "make the column STORED"},
		"among the outboxes":    {before: stored, shared: true},
		"among them, with FULL": {before: full + stored, shared: true, refused: "for both publications"},
	} {
		if tc.refused != "" && serverVersion(t, pg) < 18 {
			continue
		}
		t.Run(name, func(t *testing.T) {
			c := newConfig(t, pg)
			c.FeatureTables = []string{"public.features"}
			testkit.Exec(t, c.URL, "CREATE TABLE features (id int PRIMARY KEY, v int); INSERT INTO features VALUES (1, 1);"+tc.before)
			if tc.shared {
				testkit.Exec(t, c.URL, "DROP PUBLICATION IF EXISTS "+pgquote.Ident(c.Publication)+";"+CreatePublicationSQL(c.Publication, nil, false)+";"+shared(c))
			}
			err := ensureFeatures(t, c, true)
			if tc.refused != "" {
				wantRefused(t, err, "UPDATE and DELETE fail", tc.refused)
			} else if err != nil {
				t.Error(err)
			}
			testkit.Exec(t, c.URL, tc.after+"UPDATE features SET v = 2; DELETE FROM features")
		})
	}
}

func TestIncompleteFeaturesPublicationIsDriftWithAWorkingFix(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	changes := map[string]string{
		"does not exist":          `DROP PUBLICATION features`,
		"does not publish public": `CREATE TABLE other (id int PRIMARY KEY); ALTER PUBLICATION features SET TABLE other`,
		"inserts, updates":        `ALTER PUBLICATION features SET (publish = 'insert')`,
	}
	if serverVersion(t, pg) >= 15 {
		changes["a column list"] = `ALTER PUBLICATION features SET TABLE features (id)`
	}
	for name, change := range changes {
		c := newConfig(t, pg)
		c.FeatureTables = []string{"public.features"}
		testkit.Exec(t, c.URL, `CREATE TABLE features (id int PRIMARY KEY, v int)`)
		if err := ensureFeatures(t, c, true); err != nil {
			t.Fatal(err)
		}
		testkit.Exec(t, c.URL, change)
		err := ensureFeatures(t, c, false)
		var drift *DriftError
		if !errors.As(err, &drift) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
			continue
		}
		testkit.Exec(t, c.URL, drift.Fix)
		if err := ensureFeatures(t, c, false); err != nil {
			t.Errorf("%s: after %s: %v", name, drift.Fix, err)
		}
	}
}

// PostgreSQL 17 and earlier end the stream at an LSN at which the publication did not exist.
// PostgreSQL 18 continues without the features.
func TestStreamContinuesPastTheCreationOfTheFeaturesPublication(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c := newSlot(t, pg)
	testkit.Exec(t, c.URL, `CREATE TABLE features (id int PRIMARY KEY, payload text)`)
	insert(t, c, "before")
	c.Features, c.FeatureTables = "features", []string{"public.features"}
	if err := ensureFeatures(t, c, true); err != nil {
		t.Fatal(err)
	}
	rec := &recorder{confirms: true}
	if serverVersion(t, pg) < 18 {
		early := connect(t, c)
		_, err := early.Start(t.Context())
		if err == nil {
			rec.stream = early
			err = launch(t, early, rec).wait(t)
		}
		if !errors.Is(err, ErrFeaturesAbsent) {
			t.Fatalf("the stream ended with %v", err)
		}
		without := c
		without.Features = ""
		r := startSession(t, without, rec)
		awaitRows(t, rec, 1)
		r.stop(t)
	}
	r := startSession(t, c, rec)
	wantRows(t, awaitRows(t, rec, 1), "before")
	testkit.Exec(t, c.URL, `INSERT INTO features VALUES (1, 'feature')`)
	insert(t, c, "after")
	wantRows(t, awaitRows(t, rec, 3), "before", "feature", "after")
	r.stop(t)
}
