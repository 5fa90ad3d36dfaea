package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// errStandby is transient: the server may be promoted, or the URL may lead to the primary again.
var errStandby = errors.New("the server is a standby; a standby can only be used as postgres.lookup_url, beside the primary")

// errSilent is transient: a new connection may work.
var errSilent = errors.New("PostgreSQL does not respond and is not executing the look-up; reconnecting")

// errKeyChanged is transient: a new session reads the types again. See layer.hasKeyTypes.
var errKeyChanged = errors.New("the type of the feature's id has changed")

// valueError is a server error that a value in the statement caused.
type valueError struct{ err *pgconn.PgError }

func (e *valueError) Error() string { return "look up a row: SQLSTATE " + e.err.Code }
func (e *valueError) Unwrap() error { return e.err }

func isValueError(err error) bool {
	var caused *valueError
	return errors.As(err, &caused)
}

// classify decides what an error means: *exitcode.Error ends the bridge, *valueError is caused by a value, and all other
// errors are transient.
func classify(doing string, err error) error {
	var pg *pgconn.PgError
	if !errors.As(err, &pg) {
		return fmt.Errorf("%s: %w", doing, err)
	}
	refuse := func(code int, hint string) error {
		return &exitcode.Error{Code: code, Err: fmt.Errorf("%s: %s (SQLSTATE %s)", doing, pg.Message, pg.Code), Hint: hint, Denied: pg.Code == pgerr.InsufficientPrivilege || strings.HasPrefix(pg.Code, "28")}
	}
	switch class := pg.Code[:min(2, len(pg.Code))]; {
	case class == "08", class == "40", class == "53", class == "55", class == "57", class == "58", class == "72", class == "F0":
		// Connection, rollback, resources, lock or state, operator, system, snapshot too old, configuration file.
		return fmt.Errorf("%s: %w", doing, err)
	case pg.Code == pgerr.InsufficientPrivilege && strings.Contains(pg.Message, "row-level security"):
		return refuse(exitcode.Postgres, "row-level security hides features, which then look deleted: "+
			"ALTER ROLE … BYPASSRLS, or set feature.table to a view whose owner sees all features")
	case class == "26", pg.Code == "42P05": // a prepared statement is unknown, or exists twice
		return refuse(exitcode.Postgres, "the connection seems to go through a transaction pooler: set postgres.lookup_url to the server itself")
	case class == "0A": // a change of the table invalidated the plan
		return fmt.Errorf("%s: %w", doing, err)
	case pg.Code == pgerr.InsufficientPrivilege:
		return refuse(exitcode.Postgres, "let the owner of what the error names grant it to the bridge's role")
	case class == "42", class == "3F": // a table, column, function or schema does not fit
		return refuse(exitcode.Drift, "compare the features table with feature.table, .id, .version, .geometry and .properties of the outbox")
	case class == "28", class == "3D": // the login is refused, or the database is missing
		return refuse(exitcode.Postgres, "check postgres.url (or lookup_url): user, password, database and pg_hba.conf")
	default:
		return &valueError{pg}
	}
}

// classifyResult is classify for the error of a result. Two codes mean that the statement does not fit the schema, unless it has begun to run. Then a value has
// caused them, such as a numeric NaN that a view casts to an integer, or text that is no ltree. PostgreSQL describes the columns just before it runs a statement.
func classifyResult(doing string, result *pgconn.ResultReader, err error) error {
	answer, answered := errors.AsType[*pgconn.PgError](err)
	hasBegun := result.FieldDescriptions() != nil
	if answered && hasBegun && pgerr.Is(err, pgerr.FeatureNotSupported, pgerr.SyntaxError) {
		return &valueError{answer}
	}
	return classify(doing, err)
}

// adviseGrants replaces the hint of a denied look-up by the grants that the role lacks, if it lacks any. Other errors stay as they are.
func (s *session) adviseGrants(ctx context.Context, err error) {
	refusal, is := errors.AsType[*exitcode.Error](err)
	if !is || !refusal.Denied || s == nil || s.asked == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	grants, _ := privilege.MissingToRead(ctx, s.conn, s.asked.Table, s.asked.Columns(), privilege.ToRead(privilege.SpatialReferences)...)
	refusal.Hint = cmp.Or(privilege.Describe(grants), refusal.Hint) // there are none if the server does not answer
}

// mayBeTimeout reports whether statement_timeout may have caused err. That includes every value error, because PostGIS can report the
// cancellation as another error. Only the elapsed time tells them apart.
func mayBeTimeout(err error) bool { return isValueError(err) || pgerr.Is(err, pgerr.QueryCanceled) }

func message(err error) string {
	var pg *pgconn.PgError
	if errors.As(err, &pg) {
		return pg.Message
	}
	return ""
}

// brief returns what failed, without the details of the connection that a connection error contains.
func brief(err error) string {
	var pg *pgconn.PgError
	var op *net.OpError
	switch {
	case errors.As(err, &pg):
		return pg.Message
	case errors.As(err, &op):
		return "cannot reach PostgreSQL: " + op.Err.Error()
	case isFatal(err), login.IsLapsed(err):
		return err.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "PostgreSQL does not answer"
	}
	for _, known := range []error{errStandby, errSilent, errKeyChanged, errBehind, errUnrelatedServer} {
		if errors.Is(err, known) {
			return known.Error()
		}
	}
	return "connection to PostgreSQL lost"
}

// backoff grows from its first value to 3 s, with jitter.
type backoff struct{ first, last time.Duration }

func newBackoff(first time.Duration) *backoff { return &backoff{first: first} }

func (b *backoff) wait(ctx context.Context) error {
	b.last = retry.Backoff{First: b.first, Max: 3 * time.Second}.Next(b.last)
	if retry.Sleep(ctx, retry.Jitter(b.last, 80, 120)) != nil {
		return context.Cause(ctx)
	}
	return nil
}
