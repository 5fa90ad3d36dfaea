package slotmonitor

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Backlog is the number and age of outbox rows that are not published. It is empty while the reader of the slot keeps up. Otherwise rows
// that were published since the look before may be counted too.
// Rows that were committed late are missed if hundreds of newer rows are already published.
type Backlog struct {
	Rows Number `json:"rows"`
	// More means that there are more than Rows, because counting stops at 100,000.
	More bool `json:"more"`
	// Age is that of the oldest row, or 0 if Rows is 0.
	Age Number `json:"oldest_age_seconds"`
	// Waited is the longest time for which a polled row can have waited. It is 0 unless that is less than Age, as with backdated rows.
	Waited Number `json:"longest_wait_seconds,omitempty"`
	// Why says why Rows is unknown. If Rows is known, it names the lock or the fault of an outbox that is left out.
	Why string `json:"unknown,omitempty"`
	// SlowedBy names an old transaction that slows polling down.
	SlowedBy string `json:"slowed_by,omitempty"`

	// NotDue is the number of polled rows that wait for the time in outboxes[].due. They are no part of Rows.
	NotDue int `json:"not_due,omitempty"`
	// MoreNotDue means that there are more than NotDue, because counting stops at 10,000.
	MoreNotDue bool `json:"more_not_due,omitempty"`
}

// LongestWait returns Age, unless the rows are known to have waited for less.
func (b *Backlog) LongestWait() Number { return cmp.Or(b.Waited, b.Age) }

// Add adds the backlog of another table. What is unknown of one is unknown of both.
// It leaves SlowedBy, NotDue and MoreNotDue as they are.
func (b *Backlog) Add(other Backlog) {
	b.Rows += other.Rows
	waited := max(b.LongestWait(), other.LongestWait())
	b.Age = max(b.Age, other.Age)
	b.Waited = 0
	if waited < b.Age {
		b.Waited = waited
	}
	b.More = b.More || other.More
	b.Why = cmp.Or(b.Why, other.Why)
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
	// firstCount is how many of the newest rows are read at least. More follow while most of them are unpublished.
	firstCount = 512
)

// SnapshotLSN pairs a snapshot with an LSN: once LSN is confirmed, every row that is visible in Snapshot is published.
type SnapshotLSN struct {
	At       time.Time
	Snapshot string
	LSN      decoder.LSN
}

// TakeSnapshot returns the present snapshot and LSN. The snapshot is taken before the LSN is read, so the commit of every transaction that
// the snapshot sees lies before the LSN.
func TakeSnapshot(ctx context.Context, conn *pgx.Conn) (SnapshotLSN, error) {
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

// Snapshots tracks which snapshots a slot has confirmed. One is confirmed when the slot's confirmed LSN has reached its LSN.
type Snapshots struct {
	// open holds the unconfirmed snapshots, the oldest first.
	open []SnapshotLSN
	// proven is the newest confirmed snapshot. It is zero if there is none.
	proven SnapshotLSN
}

// maxSnapshots is how many unconfirmed snapshots are kept.
const maxSnapshots = 512

// Add adds a snapshot. If there are too many, every other one is dropped.
func (s *Snapshots) Add(snapshot SnapshotLSN) {
	if len(s.open) >= maxSnapshots {
		for i := range maxSnapshots / 2 {
			s.open[i] = s.open[2*i]
		}
		s.open = s.open[:maxSnapshots/2]
	}
	s.open = append(s.open, snapshot)
}

// Confirm removes the snapshots up to the confirmed LSN. It reports whether the newest snapshot was among them, so that everything it
// saw is published.
func (s *Snapshots) Confirm(lsn decoder.LSN) (all bool) {
	i := 0
	for ; i < len(s.open) && s.open[i].LSN <= lsn; i++ {
		s.proven = s.open[i]
	}
	s.open = s.open[i:]
	return i > 0 && len(s.open) == 0
}

// backlogCounter counts the unpublished rows of outboxes.
type backlogCounter struct {
	outboxes  []outboxsql.Spec
	locks     pgsession.TableLocks
	snapshots Snapshots
	// once means that a command looks only briefly, and so cannot measure how long a snapshot stays unconfirmed.
	once   bool
	reader readerProgress
}

// forget starts over: the snapshots of another slot or server prove nothing here.
func (b *backlogCounter) forget() { b.snapshots = Snapshots{} }

// count counts the unpublished rows. If a table cannot be counted, the Backlog has the reason; other errors are returned.
// Each call adds a snapshot for later looks. If it finds rows, it may wait a moment for the slot's reader, and returns an empty backlog if that
// catches up. Each step has a time limit of its own, because the whole takes longer with more outboxes.
func (b *backlogCounter) count(ctx context.Context, conn *pgx.Conn, v *View, s *Slot) (*Backlog, error) {
	bounded, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	snapshot, err := TakeSnapshot(bounded, conn)
	if err != nil {
		return nil, err
	}
	b.snapshots.Add(snapshot)
	if b.snapshots.Confirm(s.Confirmed) {
		return &Backlog{}, nil
	}

	// Stored rows may have to be sent again until they are confirmed. So that LSN counts only for this look, in a copy.
	present := *b
	allStored := present.snapshots.Confirm(b.reader.storedLSN())
	if allStored {
		return &Backlog{}, nil
	}

	all, err := present.countUnlocked(ctx, conn, v, s)
	if err != nil || all.Rows == 0 || !all.Rows.Known() {
		return all, err
	}
	bounded, cancel = context.WithTimeout(ctx, readTimeout)
	defer cancel()
	keepsUp, err := b.reader.reaches(bounded, conn, s, snapshot.LSN)
	if keepsUp {
		return &Backlog{}, nil
	}
	return all, err
}

// countUnproven counts the rows that no confirmed snapshot sees.
// b must have an unconfirmed snapshot. One table that cannot be counted makes Rows unknown, and Age an estimate.
func (b *backlogCounter) countUnproven(ctx context.Context, conn *pgx.Conn, v *View, s *Slot) (*Backlog, error) {
	if s.CatalogXmin == "" && b.snapshots.proven.Snapshot == "" {
		return &Backlog{Rows: Unknown(), Age: Unknown(), Why: "the slot has no catalog_xmin"}, nil
	}
	tables := newAsker(conn)
	plans, err := planCounts(ctx, tables, b.outboxes)
	if err != nil {
		return nil, err
	}
	var queries []string
	for _, p := range plans {
		if p.obstacle == nil {
			queries = append(queries, p.query(s.CatalogXmin, b.snapshots.proven.Snapshot))
		}
	}
	answers, err := tables.askEach(ctx, queries)
	if err != nil {
		return nil, err
	}

	all := &Backlog{}
	for _, p := range plans {
		obstacle := p.obstacle
		if obstacle == nil {
			obstacle = b.addCount(p, answers[0], v, all)
			answers = answers[1:]
		}
		if obstacle != nil {
			all.Add(Backlog{Rows: Unknown(), Age: b.unconfirmedFor(v), Why: p.table.Name + ": " + obstacle.Error()})
		}
	}
	// An unpublished row was committed after the newest confirmed snapshot, whatever its created_at says.
	provenAt := b.snapshots.proven.At
	if !provenAt.IsZero() && all.Rows != 0 && all.Age != 0 {
		limit := Number(v.At.Sub(provenAt).Seconds())
		if !all.Age.Known() || limit < all.Age {
			all.Age = max(0, limit)
		}
	}
	return all, nil
}

// unconfirmedFor stands in for the age of a backlog that is not counted: for how many seconds the oldest snapshot has been waiting.
// b must have an unconfirmed snapshot.
func (b *backlogCounter) unconfirmedFor(v *View) Number {
	switch oldest := b.snapshots.open[0]; {
	case b.once:
		return Unknown()
	case oldest.LSN > v.WAL: // an idle server may not write that far for a long time
		return 0
	default:
		return max(0, Number(v.At.Sub(oldest.At).Seconds()))
	}
}

// addCount adds the unpublished rows of one table to all, or returns why they are not known. If none of them has a usable time, all.Age becomes
// unknown.
func (b *backlogCounter) addCount(plan *countPlan, counted answer, v *View, all *Backlog) error {
	if counted.refusal != nil {
		return counted.refusal
	}
	// rows counts those of the unconfirmed ones that this source publishes.
	var unconfirmed, rows int
	age := Unknown()
	if counted.row != nil {
		if _, err := fmt.Sscan(string(bytes.Join(counted.row, []byte(" "))), &unconfirmed, &rows, (*float64)(&age)); err != nil {
			return fmt.Errorf("read the count: %w", err)
		}
	}

	all.Rows += Number(rows)
	all.More = all.More || unconfirmed == 2*countTo // rows of others have filled the count
	if all.Rows >= countTo {
		all.Rows, all.More = countTo, true
	}
	if rows > 0 {
		all.Age = max(all.Age, age)
	}
	if behind := b.unconfirmedFor(v); plan.onlyPending() && behind.Known() {
		all.Age = max(all.Age, behind)
	}
	return nil
}
