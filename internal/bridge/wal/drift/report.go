package drift

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

// driftError adds to err which rows may be missing from the stream, between two points.
// Errors that are not about drift are returned unchanged. So is every error if lastGood is zero. now.LSN is 0 if only the time is known.
func (m *Monitor) driftError(err error, lastGood, now Point) error {
	var (
		drifted *slot.DriftError
		refused *slot.RefusedError
	)
	tables := m.source.Slot.Tables
	if m.baseline != nil {
		tables = m.baseline.Names()
	}
	switch {
	case lastGood == Point{}: // no earlier check
		return err
	case errors.As(err, &drifted):
		if drifted.Tables != nil {
			tables = drifted.Tables
		}
	case errors.As(err, &refused): // a table no longer meets the requirements
	default:
		return err
	}

	end := now.String()
	if now.LSN == 0 {
		end = now.At.UTC().Format(time.RFC3339)
	}
	names := strings.Join(tables, ", ")
	if short := new(units.Tables); short.Shortens(len(tables)) {
		names = short.Name(tables)
	}
	hint := slot.Explain(err) + "; to publish the missing rows, run " + incident.Command + ", and then with --yes"
	if m.last != nil && m.baseline.Recreated(m.last) {
		hint += incident.AfterReset
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: fmt.Errorf("%w: rows of %s committed between %s and %s may be missing in the stream; nothing after %s was confirmed",
			err, names, lastGood, end, max(lastGood.LSN, m.confirmedAtStart)),
		Hint: hint + ". " + m.missingRows(tables, lastGood.At),
	}
}

// beganEarlier is how long a transaction is assumed to last: created_at is usually when it began, not when it was committed.
const beganEarlier = time.Minute

// missingRows returns queries that select the rows that the stream may lack.
func (m *Monitor) missingRows(tables []string, from time.Time) string {
	var queries []string
	for _, o := range m.source.Outboxes {
		if !slices.Contains(tables, o.Table.Name) {
			continue
		}
		query := "SELECT * FROM " + o.Spec().Quoted()
		if t, err := outboxsql.Describe(o.Spec(), m.columns[o.Table.Name]); err == nil {
			query += whereRecent(t, from) + " (published rows have a message with Nats-Msg-Id " + msgIDForm(m.source.Config.Source.Name, t) + ")"
		}
		queries = append(queries, query)
	}
	if len(queries) > 2 {
		queries = []string{queries[0], fmt.Sprintf("likewise in the other %d tables", len(queries)-1)}
	}
	return "If you want to look at the recent rows yourself: " + strings.Join(queries, "; ")
}

// whereRecent returns the clause that selects the rows that may have been committed since a time. It returns "", which selects all rows, if
// the time is unknown or created_at is not a timestamp. The clause may select too many rows.
func whereRecent(t *outboxsql.Table, from time.Time) string {
	if t.CreatedName() == "" || t.Times().CreatedInMillis() || from.IsZero() {
		return ""
	}

	value := pgquote.Literal(from.Add(-beganEarlier).UTC().Format(time.RFC3339))
	switch {
	case !t.Times().CreatedWithoutZone():
	case t.TimeZone != "":
		value += "::timestamptz" + outboxsql.AtZone(t.TimeZone)
	default: // the application may write any zone, and none is further behind UTC
		value += "::timestamp - interval '12 hours'"
	}
	return " WHERE " + pgquote.Ident(t.CreatedName()) + " >= " + value
}

// msgIDForm returns the message id of a table's rows, with the names of columns in place of their values.
func msgIDForm(source string, t *outboxsql.Table) string {
	key := "<" + t.IDName() + ">"
	if t.TypeOf(t.IDName()) != pgtype.UUIDOID && t.CreatedName() != "" {
		key += "@<" + t.CreatedName() + " in microseconds since 1970>"
	}
	return string(event.AppendMsgID(nil, source, t.Name, []byte(key), ""))
}

// Explain adds the rows at risk to drift that the replication stream has reported. received is the last LSN received, 0 if the
// stream was not opened. left is where the previous session ended. If the stream has not reached the last good check, the slot is
// at an LSN at which the publication did not exist. No change to the publication can move it past that LSN.
func (m *Monitor) Explain(err error, received decoder.LSN, left Point) error {
	var shown *slot.DriftError
	if !errors.As(err, &shown) || errorpolicy.IsCoded(err) {
		return err
	}
	if len(m.source.Slot.Tables) == 0 {
		return fmt.Errorf("read replication stream: %w for a time; the bridge takes a new snapshot of each table", errorpolicy.ErrNoPublication)
	}
	keyed := m.areKeyed()
	_ = m.acquire(context.Background()) // does not block for long: checks are bounded
	defer m.release()
	c := m.source.Slot
	from := m.lastGood
	fix := slot.CreatePublicationSQL(c.Publication, slices.DeleteFunc(slices.Clone(c.Tables), m.baseline.Dropped().Has), keyed) +
		"; if the bridge still reports it missing, the slot is at an LSN where it did not exist, and has to be replaced"
	if received == 0 || received < m.lastGood.LSN {
		from = left
		fix = "the slot cannot advance past an LSN where the publication did not exist, and has to be replaced"
	}
	return m.driftError(&slot.DriftError{Object: shown.Object, Seen: shown.Seen, Fix: fix, Err: shown.Err}, from, Point{At: time.Now()})
}

// areKeyed is slot.AreKeyed for the outboxes. Without an answer it is false, which breaks no statement of the application.
func (m *Monitor) areKeyed() (keyed bool) {
	defer m.Disconnect()
	_ = m.ask(context.Background(), func(ctx context.Context, sql *pgx.Conn) (err error) {
		keyed, err = slot.AreKeyed(ctx, sql, m.source.Slot.Tables)
		return err
	})
	return keyed
}
