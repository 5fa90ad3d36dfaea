// Package missing compares outbox tables with their streams, and reads the rows that a stream lacks.
package missing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// TableAndStream is an outbox table and the stream that its rows are published to.
type TableAndStream struct {
	Table outboxsql.Spec
	// Takeover describes the rows of another relay. They are left out, unless the window begins at an id.
	Takeover outboxsql.Takeover
	// Boundary is the stored one, which may no longer apply. The rows that the slot has not sent are doubtful.
	Boundary outboxsql.Boundary
	// As is the stored record of how the table is published.
	As     PublishedAs
	Stream *publish.Stream
	// ForeignUpTo is the stream sequence up to which messages may belong to a history that the database no longer has. Their order is
	// not checked, and their positions say nothing about their age.
	ForeignUpTo uint64
	// Replay is set while a lost slot is replaced. A window with a start may then be compared with a stream that removes consumed messages.
	Replay bool
	// Absent means that the stream does not exist. Stream then has only its name.
	Absent bool
	// Cut is for CompareGap.
	Cut Cut
}

// RemovesConsumed reports whether the stream may lack a message because it was delivered.
func (s *TableAndStream) RemovesConsumed() bool {
	return s.Stream != nil && s.Stream.Retention != jetstream.LimitsPolicy
}

// Comparison is the input of Compare. The caller has to keep this order: take the snapshot of Tx, wait until the source has
// confirmed Upto, read the parked rows, call Compare. Otherwise a parked row that is released at the same time could seem to be
// missing.
type Comparison struct {
	Source string
	// Tx sees every row that must be in the streams. It is read-only and repeatable read.
	Tx pgx.Tx
	// Now is a second connection, which sees the present.
	Now *pgx.Conn
	// Upto is the end of the WAL, an LSN, after the snapshot was taken. Messages of later commits may belong to rows that Tx
	// does not see.
	Upto   decoder.LSN
	Sides  []TableAndStream
	Window Window
	// NotBefore leaves out rows that were created earlier. Begun leaves out rows from before the table's first message, even if
	// the stream still has all its messages. Both are ignored if the window has a start of its own.
	NotBefore time.Time
	Begun     bool
	// Dismissed is when an operator last left rows out. For older rows, the stream counts as Begun.
	Dismissed time.Time
	// Memory is what earlier comparisons have read of the streams. It may be nil.
	Memory *Memory
	// Recent compares only the rows that the last comparison with this Memory has found missing or doubtful, and newer ones. Then only the
	// missing and the doubtful rows are counted completely.
	Recent bool
	// StoredSince leaves out the messages that were stored well before it, unless a row would then be missing or left out. It needs a window
	// with a start, and no Memory. The result cannot settle a boundary.
	StoredSince time.Time
	// OnlyMissing leaves out the check of the order.
	OnlyMissing bool
	// Gap adds rows to a window without a start, and has those counted that are left out. It may be nil, and a window with an end ignores it.
	Gap *Gap
	// DeletedBefore is when the youngest row may have been committed that was deleted because it is old. Messages from before it that
	// have no row are not extra.
	DeletedBefore time.Time
	// Parked reports whether the row with a key (event.AppendKey) is in the bucket of parked rows.
	Parked func(table, key string) bool
	// ParkedIDs holds the ids of those rows, by table. Without it, an old one may count as NotExamined.
	ParkedIDs map[string][]string
	// HeldFrom, if set, is the transaction id from which the slot may still hold rows. They count as Unpublished.
	HeldFrom uint64
	// Discarded, if set, replaces Parked for rows that polling has marked. No retry publishes such a row, although a restored bucket
	// may list it as parked.
	Discarded func(table, key string) bool
	// Dir is the directory for temporary files. If it is empty, the system's is used.
	Dir string
	// Each receives every finding except missing rows, which Found.MissingOf yields in order.
	Each func(*Finding)
	// Progress is called now and then.
	Progress func(Progress)
}

// Progress is how far a comparison has come, in rows. Of is 0 if the total is unknown.
type Progress struct {
	Doing    string
	Done, Of int64
}

// Kind is what is wrong with a row or a message.
type Kind string

// The kinds of findings.
const (
	Missing    Kind = "missing"      // no message of the row is stored
	Extra      Kind = "extra"        // the message belongs to no row
	Duplicated Kind = "duplicated"   // the row has another message
	OutOfOrder Kind = "out of order" // stored after a later row of its aggregate, and not flagged as late
)

// Finding is one row or message that is wrong.
type Finding struct {
	Kind   Kind   `json:"kind"`
	Table  string `json:"table"`
	ID     string `json:"id"`
	Stream string `json:"stream"`
	// Seq is the stream sequence of the message, or 0 if there is none.
	Seq uint64 `json:"seq,omitempty"`
	// First is the stream sequence of the row's first message or, for OutOfOrder, that of the later row's.
	First uint64 `json:"first,omitempty"`
}

// Found is the result of a comparison. Close removes its temporary files.
type Found struct {
	Tables []Counts
	// At is when the snapshot was taken, by the server's clock.
	At time.Time
	// Streams holds the state of each table's stream.
	Streams []publish.State

	sides   []*side
	missing *spool
	// recent is set if only recent rows were compared: see Comparison.Recent.
	recent bool
}

// Close removes the temporary files of the result.
func (f *Found) Close() error { return f.missing.close() }

// TakenOver returns when the rows that are DoneBefore in the i-th table were recorded.
func (f *Found) TakenOver(i int) time.Time { return f.sides[i].Takeover.At }

// Settles reports whether the boundary of the i-th table has rows that the comparison has shown to be stored.
func (f *Found) Settles(i int) bool {
	counts := &f.Tables[i]
	if counts.Unsent != 0 {
		return false
	}
	listed := f.sides[i].listed
	unprovenAreFound := listed[unproven] && counts.Unproven == 0
	return listed[unsent] || unprovenAreFound
}

// Missing returns how many rows are missing.
func (f *Found) Missing() (n int64) {
	for i := range f.Tables {
		n += f.Tables[i].Missing
	}
	return n
}

// LeftOut returns how many rows of a gap were neither found in a stream nor selected.
func (f *Found) LeftOut() (n int64) {
	for i := range f.Tables {
		n += f.Tables[i].LeftOut
	}
	return n
}

// Clean reports whether nothing is wrong with any table.
func (f *Found) Clean() bool {
	for i := range f.Tables {
		if !f.Tables[i].Clean() {
			return false
		}
	}
	return true
}

// Compare compares the tables with their streams. To bound memory, rows and messages are written to temporary files, about 75
// bytes for each, and compared in parts.
func Compare(ctx context.Context, c Comparison) (*Found, error) {
	r := &run{Comparison: &c, found: &Found{}}
	return r.compare(ctx, r.readStreams, r.readTables, r.readSkipped, r.join, r.checkOrder)
}

// step is a part of a comparison.
type step func(context.Context) error

// compare opens the tables and the temporary files, and takes the steps.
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
	r.suspectLosses()
	r.found.Streams = r.states
	r.Memory.complete = true
	r.Memory.floor = r.floor
	return r.found, nil
}

// openSides reads the definition of each table, and sets its conditions.
func (r *run) openSides(ctx context.Context) error {
	c := r.Comparison
	for _, s := range c.Sides {
		opened := &side{TableAndStream: s, heldFrom: c.HeldFrom}
		err := opened.open(ctx, c.Tx, c.Window)
		if err == nil {
			err = opened.openPublishedAs(ctx, c.Now, c.Window)
		}
		if err == nil {
			err = opened.readAhead(ctx, c.Tx, r.found.At)
		}
		if err == nil && c.Gap != nil && c.Window.IsOpenEnded() {
			err = opened.openGap(ctx, c.Tx, c.Gap, c.Window.Doubtful)
		}
		if err == nil {
			err = opened.openBoundary(ctx, c.Tx, c.Window)
		}
		if err != nil {
			return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
		}
		r.found.sides = append(r.found.sides, opened)
		r.found.Tables = append(r.found.Tables, Counts{Table: s.Table.Name, Stream: s.Stream.Name})
	}
	return nil
}

// run is a comparison in progress.
type run struct {
	*Comparison
	found *Found
	// states holds the state of each side's stream.
	states []publish.State
	// rows has a record for each row, in the bucket of its id. pairOf decodes its numbers, and its bytes are the row's key.
	rows *spool
	// key is a buffer that each call of rowKey overwrites.
	key []byte
	// floor becomes Memory.floor, and nextXID is the lowest transaction id above all that Tx sees.
	floor, nextXID uint64
	// overtaken holds the messages that are out of order, by rowKey, until their rows show whether the window has them.
	overtaken map[string]Finding
	// skipped is set if StoredSince has left messages out.
	skipped bool
	// tails holds, by stream, the sequence after which CompareGap reads first. It is nil for Compare.
	tails map[string]uint64
}

// open reads the states of the snapshot and the streams.
func (r *run) open(ctx context.Context) (err error) {
	const query = "SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint, " + outboxsql.NextXID + ", now()"
	if err := r.Tx.QueryRow(ctx, query).Scan(&r.floor, &r.nextXID, &r.found.At); err != nil {
		return err
	}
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
		r.Recent = r.Recent && s.Stream.MaxMsgsPerSubject <= 0 // a row may be superseded by one that is not recent
	}
	return nil
}

// createFiles creates the temporary files.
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

// rowKey returns the key of a row (event.AppendKey), with its table in front.
func (r *run) rowKey(side int, key string) []byte {
	r.key = append(append(r.key[:0], byte(side), byte(side>>8)), key...)
	return r.key
}
