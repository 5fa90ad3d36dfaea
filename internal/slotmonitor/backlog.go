package slotmonitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Backlog is the number and age of outbox rows that are not published. Rows committed shortly before the last confirmed LSN may
// be counted too. Rows that were committed late are missed if hundreds of newer rows are already published.
type Backlog struct {
	Rows Number `json:"rows"`
	More bool   `json:"more"`               // there are more: counting stops at 100,000
	Age  Number `json:"oldest_age_seconds"` // 0 if Rows is 0
	Why  string `json:"unknown,omitempty"`  // why Rows is unknown
	// SlowedBy names an old transaction that slows polling down.
	SlowedBy string `json:"slowed_by,omitempty"`

	// NotDue is the number of polled rows that wait for the time in outboxes[].due. They are no part of Rows.
	NotDue     int  `json:"not_due,omitempty"`
	MoreNotDue bool `json:"more_not_due,omitempty"` // there are more: counting stops at 10,000
}

// Add adds the backlog of another table. What is unknown of one is unknown of both.
func (b *Backlog) Add(other Backlog) {
	b.Rows, b.Age, b.More, b.Why = b.Rows+other.Rows, max(b.Age, other.Age), b.More || other.More, cmp.Or(b.Why, other.Why)
	if b.Rows > countTo {
		b.Rows, b.More = countTo, true
	}
}

// WhileCopying returns the report as it holds during an initial copy or a replay: the slot says nothing about the rows that are older than it.
// r may be nil, and is not changed.
func (r *Report) WhileCopying() *Report {
	if r == nil || r.Backlog == nil {
		return r
	}
	copying := *r
	copying.Backlog = &Backlog{Rows: Unknown(), Age: Unknown(), Why: "the copy of the rows that are older than the slot is not complete"}
	return &copying
}

const (
	// countTo is the number of rows at which counting stops.
	countTo = 100_000
	// firstCount is how many of the newest rows are read first. The number grows while most of them are unpublished.
	firstCount = 512
)

// SnapshotLSN pairs a snapshot with an LSN: once LSN is confirmed, every row that is visible in Snapshot is published.
type SnapshotLSN struct {
	At       time.Time
	Snapshot string
	LSN      decoder.LSN
}

// TakeMark returns a mark of the present. The snapshot is taken before the LSN is read, so the commit of every transaction that
// the snapshot sees lies before the LSN.
func TakeMark(ctx context.Context, conn *pgx.Conn) (SnapshotLSN, error) {
	var (
		m   SnapshotLSN
		lsn string
	)
	err := conn.QueryRow(ctx, "SELECT pg_current_snapshot()::text, pg_current_wal_insert_lsn()::text, clock_timestamp()").Scan(&m.Snapshot, &lsn, &m.At)
	if err == nil {
		m.LSN, err = decoder.ParseLSN(lsn)
	}
	if err != nil {
		return m, fmt.Errorf("read current snapshot and LSN: %w", err)
	}
	return m, nil
}

// Marks holds the marks of one slot.
type Marks struct {
	open   []SnapshotLSN
	proven SnapshotLSN // the newest confirmed mark; zero: none
}

// maxMarks is how many unconfirmed marks are kept.
const maxMarks = 512

// Add adds a mark. If there are too many, every other one is dropped.
func (m *Marks) Add(mark SnapshotLSN) {
	if len(m.open) >= maxMarks {
		for i := range maxMarks / 2 {
			m.open[i] = m.open[2*i]
		}
		m.open = m.open[:maxMarks/2]
	}
	m.open = append(m.open, mark)
}

// Confirm removes the marks up to the confirmed LSN. It reports whether the newest mark was among them, so that everything it
// saw is published.
func (m *Marks) Confirm(lsn decoder.LSN) (all bool) {
	i := 0
	for ; i < len(m.open) && m.open[i].LSN <= lsn; i++ {
		m.proven = m.open[i]
	}
	m.open = m.open[i:]
	return i > 0 && len(m.open) == 0
}

// backlog counts the unpublished rows of outboxes.
type backlog struct {
	outboxes []outboxsql.Spec
	marks    Marks
	once     bool // it is too short-lived to time a mark
}

// forget starts over: the marks of another slot or server prove nothing here.
func (b *backlog) forget() { b.marks = Marks{} }

// countSettings keep a count short, and make it fail if row security hides rows, which would otherwise seem published.
const countSettings = "SET LOCAL statement_timeout = '4s'; SET LOCAL lock_timeout = '1s'; SET LOCAL row_security = off; SET LOCAL jit = off; SET LOCAL enable_seqscan = off"

// within runs do in a transaction with its own settings. The settings end with the transaction, because a pooler may then assign
// the connection to other clients.
func within(ctx context.Context, conn *pgx.Conn, settings string, do func(pgx.Tx) error) error {
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, settings, pgx.QueryExecModeSimpleProtocol); err != nil {
			return err
		}
		return do(tx)
	})
}

// count counts the unpublished rows. If a table cannot be counted, the Backlog has the reason; other errors are returned.
func (b *backlog) count(ctx context.Context, conn *pgx.Conn, v *View, s *Slot) (*Backlog, error) {
	mark, err := TakeMark(ctx, conn)
	if err != nil {
		return nil, err
	}
	b.marks.Add(mark)
	if b.marks.Confirm(s.Confirmed) {
		return &Backlog{}, nil
	}
	if s.CatalogXmin == "" && b.marks.proven.Snapshot == "" {
		return &Backlog{Rows: Unknown(), Age: Unknown(), Why: "the slot has no catalog_xmin"}, nil
	}
	all := &Backlog{}
	for _, o := range b.outboxes {
		err := b.countTable(ctx, conn, o, s, all)
		var refusal *pgconn.PgError
		switch {
		case errors.As(err, &refusal) || errors.Is(err, errNoOrder) || errors.Is(err, errNotReadable):
			all.Add(Backlog{Rows: Unknown(), Age: b.unconfirmedFor(v), Why: o.Name + ": " + err.Error()})
		case err != nil:
			return nil, err
		}
	}
	if proven := b.marks.proven; !proven.At.IsZero() && all.Rows != 0 && all.Age != 0 {
		if limit := Number(v.At.Sub(proven.At).Seconds()); !all.Age.Known() || limit < all.Age {
			all.Age = max(0, limit)
		}
	}
	return all, nil
}

// unconfirmedFor stands in for the age of a backlog that is not counted: for how many seconds the oldest mark has been waiting.
func (b *backlog) unconfirmedFor(v *View) Number {
	switch oldest := b.marks.open[0]; {
	case b.once:
		return Unknown()
	case oldest.LSN > v.WAL: // an idle server may not write that far for a long time
		return 0
	default:
		return max(0, Number(v.At.Sub(oldest.At).Seconds()))
	}
}

// countTable adds the unpublished rows of one table. It reads more of the newest rows until at least half of them are
// published.
func (b *backlog) countTable(ctx context.Context, conn *pgx.Conn, o outboxsql.Spec, s *Slot, all *Backlog) error {
	var query string // planned each time: tables grow, and indexes are dropped
	err := within(ctx, conn, "SET LOCAL lock_timeout = '1s'", func(tx pgx.Tx) (err error) {
		query, err = planCount(ctx, tx.Conn(), o)
		return err
	})
	if err != nil {
		return err
	}
	for n := firstCount; ; n *= 8 {
		n = min(n, 2*countTo)
		var (
			seen, open, rows int // rows: those of the open ones that are ours
			age              *float64
		)
		err := within(ctx, conn, countSettings, func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, query, s.CatalogXmin, b.marks.proven.Snapshot, n).Scan(&seen, &open, &rows, &age)
		})
		if err != nil {
			return err
		}
		if 2*open > seen && seen == n && n < 2*countTo && rows < countTo {
			continue
		}
		all.Rows += Number(rows)
		all.More = all.More || open == 2*countTo // rows of others have filled the count
		if all.Rows >= countTo {
			all.Rows, all.More = countTo, true
		}
		switch {
		case rows > 0 && age == nil:
			all.Age = Unknown()
		case rows > 0:
			all.Age = max(all.Age, Number(*age))
		}
		return nil
	}
}
