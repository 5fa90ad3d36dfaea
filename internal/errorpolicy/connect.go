package errorpolicy

import (
	"cmp"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/slot"
)

// ConnectHint returns a hint for an error of the server or of the connection to it, or "" if there is none. url is the
// name of the setting or flag that holds the address.
func ConnectHint(err error, url string) string {
	hint := slot.Explain(pgsession.Decisive(err))
	if pg, is := errors.AsType[*pgconn.PgError](pgsession.Decisive(err)); is {
		hint = cmp.Or(pgsession.LoginAdvice(pg, "PGPASSWORD"), hint) // --url names an administrator, and init creates none
	}
	if hint != "" {
		return strings.ReplaceAll(hint, "postgres.url", url)
	}
	var connect *pgconn.ConnectError
	if errors.As(err, &connect) {
		return "check host, port and database in " + url + ", and that the server is running"
	}
	return exitcode.Hint(err)
}
