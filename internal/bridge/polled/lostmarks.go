package polled

import (
	"context"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// SeenMark is what pollers have recorded about the mark of an outbox. It is stored as JSON, beside the mapping.
type SeenMark struct {
	outboxsql.MarkIdentity
	// HadDone is set once the column may have marked a row as published.
	HadDone bool `json:"had_done,omitempty"`
}

// MayBeLost reports whether a column that has marked rows was replaced by the column now. CheckMarks tells whether the marks were copied.
func (m SeenMark) MayBeLost(now outboxsql.MarkIdentity) bool {
	return m.HadDone && now.Replaces(m.MarkIdentity)
}

// LostMarks describes an outbox whose published rows cannot be told from pending ones, because its mark is a new column.
type LostMarks struct {
	Seen string
	// Remark says how to go on without publishing rows again. It ends where SQL follows, which may be "".
	Remark, SQL string
}

// Republish precedes the command that deletes the record of the mapping, which is the other way on.
const Republish = "to publish all pending rows, also those that were published before, run"

// CheckMarks looks at a table whose marks may be lost. It returns nil if the table is empty, or if a row is marked, as after a
// migration that has copied the former column. It may read the whole table.
func CheckMarks(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table) (*LostMarks, error) {
	rows, err := outboxsql.CountUnlessDone(ctx, sql, t, countTo)
	if err != nil || rows == 0 {
		return nil, err
	}

	count := strconv.Itoa(rows) + " rows"
	switch rows {
	case 1:
		count = "1 row"
	case countTo:
		count = "at least " + count
	}
	return lostMarks(t, fmt.Sprintf("the table has %s and no mark is left, so rows that were published could be published again", count)), nil
}

// UncheckedMarks is the result for a table that CheckMarks could not read in time.
func UncheckedMarks(t *outboxsql.Table) *LostMarks {
	return lostMarks(t, "the search for a marked row has timed out, so it is not known whether published rows would be published again")
}

func lostMarks(t *outboxsql.Table, effect string) *LostMarks {
	lost := &LostMarks{
		Seen:   "column " + t.MarkColumn() + " was replaced by a new column of that name; " + effect,
		Remark: "mark the published rows again, all in one transaction, and the bridge goes on by itself",
	}
	if t.Deletes { // no repair could publish a row that was marked by mistake
		return lost
	}

	lost.Remark += ". If you cannot tell which they are, mark all rows with the following statement. " +
		"Then tidegate verify lists the rows that the stream lacks, and tidegate verify --repair publishes them, marked as late. " +
		"If the list has rows of a former relay, add --from-id with the first row after them"
	lost.SQL = t.Finish()
	if len(t.Only) > 0 {
		lost.SQL += " WHERE " + t.Ours()
	}
	lost.SQL += ";"
	return lost
}

// Hint returns both ways on as text. deleteRecord is the command that deletes the record of the mapping.
func (l *LostMarks) Hint(deleteRecord string) string {
	remark := l.Remark + "."
	if l.SQL != "" {
		remark = l.Remark + ": " + l.SQL
	}
	return remark + " Or, " + Republish + ": " + deleteRecord
}
