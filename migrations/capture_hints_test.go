package migrations_test

import (
	"errors"
	"regexp"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestSQLOfAHintLetsTheTableBeCaptured(t *testing.T) {
	c := newCaptureTest(t)
	statement := regexp.MustCompile(`ALTER TABLE [^,]*`)
	for name, test := range map[string]struct{ columns, version string }{
		"With JSON":       {`"A b" json`, ""},
		"With JSON array": {`"A b" json[]`, ""},
		"No Version":      {`"A b" int`, "My Rev"},
	} {
		c.exec(`CREATE TABLE "`+name+`" (id int PRIMARY KEY, `+test.columns+`) PARTITION BY LIST (id)`,
			`CREATE TABLE "`+name+` 1" PARTITION OF "`+name+`" DEFAULT`)
		table := migrations.Capture{Table: name, Columns: []string{"A b"}, Version: test.version}
		var refused *migrations.CaptureError
		if _, err := table.Create(t.Context(), c.url); !errors.As(err, &refused) {
			t.Fatalf("%s: %v", name, err)
		}
		_, err := c.conn.Exec(t.Context(), statement.FindString(refused.Hint))
		if err == nil {
			_, err = table.Create(t.Context(), c.url)
		}
		if err != nil {
			t.Errorf("%s: %v", refused.Hint, err)
		}
	}
}

func TestSQLOfAHintSeparatesLayersAndEndsACapture(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE "Lakes" (LIKE features INCLUDING ALL)`)
	c.create(migrations.Capture{Table: "features"})
	c.exec("INSERT INTO features (id) VALUES (1)")
	lakes := migrations.Capture{Table: "Lakes"}
	var refused *migrations.CaptureError
	if _, err := lakes.Create(t.Context(), c.url); !errors.As(err, &refused) {
		t.Fatal(err)
	}
	c.exec(regexp.MustCompile(`CREATE TABLE [^;]*`).FindString(refused.Hint))
	lakes.Outbox = "public.Lakes_outbox"
	c.create(lakes)

	c.exec(`DROP TABLE "Lakes"`)
	layers := map[string]string{lakes.Outbox: "public.Lakes"}
	faults, err := capture.Faults(t.Context(), c.conn, layers)
	if err != nil || len(faults) != 1 {
		t.Fatalf("faults %v, %v", faults, err)
	}
	c.exec(regexp.MustCompile(`DROP FUNCTION .*`).FindString(faults[0].Fix))
	if left, err := capture.Faults(t.Context(), c.conn, layers); err != nil || len(left) > 0 {
		t.Errorf("after %s: %v, %v", faults[0].Fix, left, err)
	}
}

func TestHintsForUnfilledColumnsInventNoValues(t *testing.T) {
	c := newCaptureTest(t, `CREATE TABLE strict (id text PRIMARY KEY, feature_id bigint, feature_version bigint, event_type text,
		routing_key text NOT NULL, published_at timestamptz NOT NULL, "A b" text NOT NULL, created_at timestamptz NOT NULL, schema_version int NOT NULL)`)
	features := migrations.Capture{Table: "features", Outbox: "strict"}
	const unfilled = 6
	for range unfilled {
		var refused *migrations.CaptureError
		if _, err := features.Create(t.Context(), c.url); !errors.As(err, &refused) {
			t.Fatal(err)
		}
		c.exec(regexp.MustCompile(`ALTER TABLE .*`).FindString(refused.Hint))
	}
	c.create(features)
	c.exec("INSERT INTO features (id) VALUES (1), (2)")
	c.want(query[string](t, c.conn, `SELECT count(created_at)::text FROM strict WHERE (routing_key, published_at, "A b") IS NULL`), "2")
}
