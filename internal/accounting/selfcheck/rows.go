package selfcheck

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// rows holds the rows of an outbox that one pass compares.
type rows struct {
	within outboxsql.Range
	// seenAt is the server's time just after the rows were read. So all of them were committed before it.
	seenAt time.Time
	// tooMany is set if some rows were left out of unmatched. That happens only if more rows have the same order value than fit into
	// memory. The pass then counts as in doubt.
	tooMany bool
	// unmatched maps the idOf of each row whose message is not found yet to the row's transaction id. The value is 0 for a row that must
	// not be called missing, for example because it is already reported as unsent.
	unmatched map[string]uint64
	// excusedUpTo is a time up to which some rows may lack a message on purpose, as after a dismissal. Their ids are not known, so no row up
	// to that time is called missing.
	excusedUpTo time.Time

	// foundAt holds the stream sequence of each message that was found for one of the rows. The tally uses these to count the stored rows
	// that were not compared.
	foundAt []uint64
	// mostlyBy is the stream sequence by which the messages of nine in ten rows were found. The next pass begins to read there, because
	// the messages of its rows are likely to come later.
	mostlyBy uint64
	// removed is the highest stream sequence at which the search has met no message, and whose message a limit of the stream may have
	// removed. A row that was not found may have had that message. It is 0 if there is no such sequence.
	removed uint64
}

// longestKept is the length in bytes up to which a pass keeps an encoded id as it is. No record lists a longer one (outboxsql.IsListable).
const longestKept = 300

// idOf returns the encoded id in a key (event.AppendKey). The time in a key is ignored, because created_at can change. Of a long id, it
// returns the beginning and a digest, so that the number of rows bounds the memory of a pass.
func idOf(_, key string) string {
	id, _, _ := strings.Cut(key, "@")
	if len(id) > longestKept {
		beginning := strings.ReplaceAll(id[:longestKept/3], "%", "%25") // half an escape could not be decoded
		return fmt.Sprintf("%s…%x", beginning, sha256.Sum256([]byte(id)))
	}
	return id
}

// readRows reads the rows of the next pass into o.rows: those above the record's position, up to the cut. It takes at most most rows, and
// any more that have the same order value as the last. The next pass begins above that value, and would skip them.
//
// If it reaches the limit, it lowers o.rows.within.UpTo to that value. That tells save that another pass is needed. The first pass also
// reads the extra rows of o.handover, and clears it.
func (r *Round) readRows(ctx context.Context, o *outbox, most int) error {
	o.rows = rows{
		within:    outboxsql.Range{Column: o.scope.Column, After: o.record.After, UpTo: o.highest, Pending: o.scope.Where != ""},
		unmatched: map[string]uint64{}, excusedUpTo: o.record.Forgotten, mostlyBy: o.record.ReadFrom,
	}
	rest := ""
	if o.handover != nil {
		rest = o.handover.rest
		o.handover = nil // only the first pass reads these rows
	}
	hasRange := o.highest != "" && o.highest != o.record.After
	if !hasRange && rest == "" {
		return nil
	}

	accounted, err := r.accountedFor(ctx, o)
	if err != nil {
		return err
	}
	t := o.table
	// The query returns four values for each row: its order value, its id, whether outboxes[].only selects it, and the id of its
	// transaction. That id is 0 if the row must not be called missing: see rows.unmatched.
	columns := fmt.Sprint("SELECT ", outboxsql.Column(o.scope.Column), ", ", t.ID(), ", ", t.Ours(),
		", CASE WHEN ", outboxsql.Or(accounted, o.mayBeRenumbered()), " THEN 0 ELSE ", outboxsql.RowXID, " END", t.From())
	query := fmt.Sprint(columns, " WHERE ", inScope(o.scope, o.rows.within.Condition(t)),
		" ORDER BY 1", o.usable[0].Ascending(), " FETCH FIRST ", most, " ROWS WITH TIES")

	var key []byte
	take := func(row decoder.Tuple) (err error) {
		switch id := row[1]; {
		case id.Kind == decoder.ValueNull || !outboxsql.IsTrue(row[2]):
		case len(o.rows.unmatched) >= most+missing.MostKeys:
			o.rows.tooMany = true
		default:
			key = event.AppendKey(key[:0], id.Data, event.Undated)
			o.rows.unmatched[idOf(o.name, string(key))], err = strconv.ParseUint(string(row[3].Data), 10, 64)
		}
		return err
	}
	read := 0
	takeInOrder := func(row decoder.Tuple) error {
		read++
		if read == most {
			o.rows.within.UpTo = string(row[0].Data)
		}
		return take(row)
	}

	return r.read(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := outboxsql.Rows(ctx, tx, query, nil, takeInOrder); err != nil {
			return err
		}
		if rest != "" {
			if err := outboxsql.Rows(ctx, tx, fmt.Sprint(columns, " WHERE ", rest, " LIMIT ", most), nil, take); err != nil {
				return err
			}
		}
		return tx.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&o.rows.seenAt)
	})
}

// accountedFor returns an SQL condition for the rows that a round must not call missing, because their lack of a message is known.
// These are the rows that package unsent reports already, and those of a partition that an operator has decided not to publish.
func (r *Round) accountedFor(ctx context.Context, o *outbox) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	counter := unsent.Counter{Source: r.Source, Timeout: source.AnswerTimeout / 2}
	boundary, err := counter.Boundary(ctx, r.SQL, r.NATS, o.source, o.table)
	if err != nil {
		return "", err
	}
	boundary.Missing = outboxsql.MissingRows{} // do not excuse rows by these ids: a new row may have taken one
	terms := []string{rowstate.Of(o.table, rowstate.Records{Boundary: boundary}).Only(rowstate.NotSent).Any()}
	attached, err := outboxsql.Attachments(ctx, r.SQL, o.table.Name)
	for _, a := range attached {
		if a.Released {
			terms = append(terms, fmt.Sprint("t.tableoid = ", a.OID))
		}
	}
	return outboxsql.Or(terms...), err
}

// excuse takes the parked and discarded rows out of the search, because they rightly have no message. For a dismissal, or a parked row
// without a key, only a time is known. It raises excusedUpTo to that time.
func (r *Round) excuse(ctx context.Context, outboxes []*outbox) error {
	parked, err := parking.List(ctx, r.NATS, r.Source.Config.Source.Name)
	if err != nil {
		return err
	}
	dismissed, err := records.Of(r.Source, r.NATS).DismissedAt(ctx)
	if err != nil {
		return err
	}
	for _, o := range outboxes {
		o.rows.excuseUpTo(dismissed)
		for _, row := range parked {
			switch {
			case row.Table != o.name || row.State == parking.Released:
			case row.Key == "":
				o.rows.excuseUpTo(row.Content.CommittedAt)
			default:
				delete(o.rows.unmatched, idOf(o.name, row.Key))
			}
		}
	}
	return nil
}

func (r *rows) excuseUpTo(at time.Time) {
	if at.After(r.excusedUpTo) {
		r.excusedUpTo = at
	}
}
