package missing

import (
	"context"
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
	// Boundary is the stored one, until readTableFacts replaces it with what still applies. The rows that the slot has not sent are doubtful.
	Boundary outboxsql.Boundary
	// As is the stored record of how the table is published, until readTableFacts brings it up to date.
	As     PublishedAs
	Stream *publish.Stream
	// ForeignUpTo is the stream sequence up to which messages may belong to a history that the database no longer has. Their order is
	// not checked, and their positions say nothing about their age.
	ForeignUpTo uint64
	// SupersededUpTo is the stream sequence up to which a limit for each subject has held. It counts if the stream has no such limit now.
	SupersededUpTo uint64
	// Accepted is when an operator last accepted an incident, such as the loss of a stream. It may be zero.
	Accepted time.Time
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

// keepsOnlyNewest reports whether the stream drops, or once dropped, a message when newer ones of its subject arrive.
func (s *TableAndStream) keepsOnlyNewest() bool { return s.supersedes(1) }

// supersedes reports whether the message at a stream sequence may have replaced older ones of its subject.
func (s *TableAndStream) supersedes(seq uint64) bool {
	return s.Stream != nil && (s.Stream.MaxMsgsPerSubject > 0 || seq <= s.SupersededUpTo)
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
	// NotBefore leaves out the rows that were created earlier. A window with a start of its own ignores it, and the next two fields.
	NotBefore time.Time
	// FromFirstMessage leaves out the rows from before the table's first message, even if the stream has never removed one.
	FromFirstMessage bool
	// Dismissed is when an operator last left rows out. Older rows are expected only from the table's first message on.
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
	// have no row are not extra. A backdated row is deleted early, so its message can be younger than that, and is then extra.
	DeletedBefore time.Time
	// Parked reports whether the row with a key (event.AppendKey) is in the bucket of parked rows.
	Parked func(table, key string) bool
	// ParkedIDs holds the ids of those rows, by table. Without it, an old one may count as NotExamined.
	ParkedIDs map[string][]string
	// InSlot reports whether the slot will send the row with a key. Such a row is not missing. It may be nil.
	InSlot func(table, key string) bool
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
	// OnlyGap means that the rows from before the gap were left out: see CompareGap.
	OnlyGap bool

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
// It is false while any unsent row lacks a message. Unproven rows count only if none of them lacks one.
func (f *Found) Settles(i int) bool {
	counts := &f.Tables[i]
	if counts.Unsent != 0 {
		return false
	}
	listed := f.sides[i].listed
	unprovenAreFound := listed[unproven] && counts.Unproven == 0
	return listed[unsent] || unprovenAreFound
}

// Rows returns how many rows were compared.
func (f *Found) Rows() int64 { return f.total(func(t *Counts) int64 { return t.Rows }) }

// Missing returns how many rows are missing.
func (f *Found) Missing() int64 { return f.total(func(t *Counts) int64 { return t.Missing }) }

// LeftOut returns how many rows of a gap were neither found in a stream nor selected.
func (f *Found) LeftOut() int64 { return f.total(func(t *Counts) int64 { return t.LeftOut }) }

// NotExamined returns how many rows have no message, and are too old to be called missing.
func (f *Found) NotExamined() int64 { return f.total(func(t *Counts) int64 { return t.NotExamined }) }

func (f *Found) total(count func(*Counts) int64) (n int64) {
	for i := range f.Tables {
		n += count(&f.Tables[i])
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
// bytes for each, and compared in parts. The caller closes the result, which is nil after an error.
func Compare(ctx context.Context, c Comparison) (*Found, error) {
	r := &run{Comparison: &c, found: &Found{}}
	return r.compare(ctx,
		r.readStreams,     // fills Memory
		r.makeSelections,  // needs the first messages in Memory, and gives each side its selection
		r.readTables,      // fills r.rows by these selections
		r.readOldMessages, // fills Memory anew if StoredSince has left out too much
		r.join,            // pairs r.rows with Memory, and fills r.found
		r.checkOrder,      // adds the overtaken messages to r.found
	)
}
