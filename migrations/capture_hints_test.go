package migrations_test

import (
	"errors"
	"regexp"
	"testing"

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
		capture := migrations.Capture{Table: name, Columns: []string{"A b"}, Version: test.version}
		var refused *migrations.CaptureError
		if _, err := capture.Create(t.Context(), c.url); !errors.As(err, &refused) {
			t.Fatalf("%s: %v", name, err)
		}
		_, err := c.conn.Exec(t.Context(), statement.FindString(refused.Hint))
		if err == nil {
			_, err = capture.Create(t.Context(), c.url)
		}
		if err != nil {
			t.Errorf("%s: %v", refused.Hint, err)
		}
	}
}
