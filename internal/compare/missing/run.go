package missing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// TableError is a failure to read one table. The comparison has reported no finding by then, so it may be repeated without that table.
type TableError struct {
	Table string
	Err   error
}

func (e *TableError) Error() string { return "compare table " + e.Table + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *TableError) Unwrap() error { return e.Err }

// step is a part of a comparison.
type step func(context.Context) error

// compare opens the tables and the temporary files, and takes the steps.
// After an error the result is nil, and its files are closed. Only a success makes r.Memory usable for the next comparison.
func (r *run) compare(ctx context.Context, steps ...step) (f *Found, err error) {
	if r.Memory == nil {
		r.Memory = &Memory{}
		defer r.Memory.Close()
	}
	defer func() {
		err = errors.Join(err, r.close())
		if err != nil && r.found.missing != nil {
			err = errors.Join(err, r.found.Close())
			f = nil
		}
	}()

	for _, take := range append([]step{r.open, r.openSides, r.createFiles}, steps...) {
		err := take(ctx)
		if full, ok := errors.AsType[*TempFileError](err); ok {
			r.addNeeds(ctx, full)
		}
		if err != nil {
			return nil, err
		}
	}
	r.noteUnexplainedRows()
	r.found.Streams = r.states
	r.Memory.complete = true
	r.Memory.floor = r.floor
	r.Memory.nextXID = r.snapshot.nextXID
	return r.found, nil
}

// side is one of Comparison.Sides while it is compared. Temporary files refer to it by its index.
type side struct {
	*facts
	selection selection

	// The other fields collect what the rows and messages show.
	unread  unread
	lacking lacking
	// listed says for each origin whether the table has such a row.
	listed [origins]bool
	// edgeEvidence is nil until mayHaveExpired needs it.
	edgeEvidence *edgeEvidence
	// oldestRow is when the oldest row was created. It is nil until isBeforeOldestRow needs it.
	oldestRow *time.Time
}

// openSides reads the facts of each table.
func (r *run) openSides(ctx context.Context) error {
	for i, s := range r.Sides {
		f, err := r.readTableFacts(ctx, s, r.states[i])
		if err != nil {
			return &TableError{s.Table.Name, err}
		}
		r.found.sides = append(r.found.sides, &side{facts: f})
		r.found.Tables = append(r.found.Tables, Counts{Table: s.Table.Name, Stream: s.Stream.Name})
	}
	return nil
}

// run is a comparison in progress.
type run struct {
	*Comparison
	found *Found
	// states holds the state of each side's stream before it was read.
	states []publish.State
	// rows has a record for each row, in the bucket of its id. pairOf decodes its numbers, and its bytes are the row's key.
	rows *spool
	// key is a buffer that each call of rowKey overwrites.
	key      []byte
	snapshot snapshot
	// floor becomes Memory.floor.
	floor uint64
	// overtaken holds the messages that are out of order, by rowKey, until their rows show whether the window has them.
	overtaken map[string]Finding
	// omitsOld is set if StoredSince has left messages out.
	omitsOld bool
	// tails holds, by stream, the sequence after which CompareGap reads first. It is nil for Compare.
	tails map[string]uint64
}

// open reads the states of the snapshot and the streams.
// Sides that share a stream get the same state, and an absent stream the zero one. r.floor begins at the oldest transaction that the snapshot may
// not see. open may turn Recent off.
func (r *run) open(ctx context.Context) (err error) {
	query := "SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, " + outboxsql.NextXID + ", now()"
	if err := r.Tx.QueryRow(ctx, query).Scan(&r.floor, &r.snapshot.nextXID, &r.snapshot.at); err != nil {
		return err
	}
	r.found.At = r.snapshot.at
	if _, err := r.Tx.Exec(ctx, "SET LOCAL jit = off"); err != nil { // compiling the long conditions can take longer than the scan
		return err
	}

	byName := map[string]publish.State{}
	for _, s := range r.Sides {
		state, known := byName[s.Stream.Name]
		if !known && !s.Absent {
			if state, err = s.Stream.Info(ctx); err != nil {
				return fmt.Errorf("compare stream %s: %w", s.Stream.Name, err)
			}
		}
		byName[s.Stream.Name] = state
		r.states = append(r.states, state)
		r.Recent = r.Recent && !s.keepsOnlyNewest() // a row may be superseded by one that is not recent
	}
	return nil
}

// createFiles creates the temporary files.
// It turns Recent off if the Memory has no floor, as when it was just emptied.
func (r *run) createFiles(context.Context) (err error) {
	if err := r.Memory.open(r.Dir, r.Sides, r.states); err != nil {
		return err
	}
	r.Recent = r.Recent && r.Memory.floor > 0
	r.found.recent = r.Recent
	if r.rows, err = newSpool(r.Dir, r.Memory.seed, buckets); err == nil {
		r.found.missing, err = newSpool(r.Dir, r.Memory.seed, buckets)
	}
	return err
}

func (r *run) close() error {
	if r.rows == nil {
		return nil
	}
	return r.rows.close()
}

// progressEvery is the number of records between two calls of Progress.
const progressEvery = 1000

func (r *run) showProgress(doing string, done, of int64) {
	if r.Progress != nil && (done%progressEvery == 0 || done == of) {
		r.Progress(Progress{doing, done, of})
	}
}

func (r *run) report(f Finding) {
	if r.Each != nil {
		r.Each(&f)
	}
}

// rowKey returns the key of a row (event.AppendKey), with the index of its side in front. The next call overwrites it.
func (r *run) rowKey(side int, key string) []byte {
	r.key = append(append(r.key[:0], byte(side), byte(side>>8)), key...)
	return r.key
}
