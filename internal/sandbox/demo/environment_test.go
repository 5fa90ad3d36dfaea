package demo

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestMissingPostGISHasAnInstallHint(t *testing.T) {
	e := &environment{bin: "/opt/pg/bin"}
	for _, code := range []string{"0A000", "58P01"} { // since PostgreSQL 15, and before
		err := e.explain("CREATE EXTENSION postgis", &pgconn.PgError{Code: code, Message: `extension "postgis" is not available`})
		if exitcode.Code(err) != exitcode.Postgres || !strings.Contains(exitcode.Hint(err), "make setup") || !strings.Contains(err.Error(), e.bin) {
			t.Errorf("%s: %v, hint %q", code, err, exitcode.Hint(err))
		}
	}
	if err := e.explain("CREATE EXTENSION postgis", errors.New("connection lost")); exitcode.Hint(err) != "" {
		t.Errorf("another failure: %v, hint %q", err, exitcode.Hint(err))
	}
}
