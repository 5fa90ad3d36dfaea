package missing

import (
	"cmp"
	"context"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A comparison keeps its rows and messages in temporary files. Rows whose messages have expired usually need no room, because PostgreSQL
// only counts them. Memory hardly grows with the tables. It does grow with each finding that is listed, and with each aggregate if the
// stream has max_msgs_per_subject.

// TempFileError means that a temporary file cannot be created or written.
type TempFileError struct {
	Err error
	// Needs is about how many bytes the comparison needs in the folder Dir. It is 0 if that is not known.
	Needs int64
	Dir   string
}

func (e *TempFileError) Error() string { return "write a temporary file: " + e.Err.Error() }
func (e *TempFileError) Unwrap() error { return e.Err }

// Hint returns how to fix it.
func (e *TempFileError) Hint() string {
	if e.Needs == 0 {
		return "set TMPDIR to a folder on a disk, in which the process may create files"
	}
	return "the comparison needs up to " + units.Size(e.Needs) + " in " + e.Dir + ". Make room there, or set TMPDIR to a folder on a disk that has it, " +
		"and in which the process may create files. Then start the command again; nothing is lost"
}

const (
	// recordBytes is about the size of a record's numbers, and usualKey that of a key.
	recordBytes, usualKey = 36, 36
	// leastRoom is for the last, partly filled block of each file.
	leastRoom = 2 << 20
)

// addNeeds says in an error how much room the comparison needs. It leaves the error as it is if the rows cannot be counted.
func (r *run) addNeeds(ctx context.Context, e *TempFileError) {
	var rows, messages int64
	for _, s := range r.found.sides {
		var n int64
		if r.Tx.QueryRow(ctx, "SELECT count(*)"+s.sql.From(), pgx.QueryExecModeExec).Scan(&n) != nil {
			return
		}
		rows += n - s.unread.rows
	}
	_ = r.eachStream(func(_ *publish.Stream, state publish.State, _ map[string]int) error {
		messages += int64(state.Messages)
		return nil
	})

	// A message has a second record for its order, and a row has one if it is missing.
	records := 2*messages + rows + max(rows-messages, 0)
	e.Needs = leastRoom + records*int64(recordBytes+max(usualKey, len(r.key)))
	e.Dir = cmp.Or(r.Dir, os.TempDir())
}
