package slotmonitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	Why  string `json:"unknown,omitempty"`  // why Rows and Age are unknown

	// NotDue is the number of polled rows that wait for the time in outboxes[].due. They are no part of Rows.
	NotDue     int  `json:"not_due,omitempty"`
	MoreNotDue bool `json:"more_not_due,omitempty"` // there are more: counting stops at 10,000
}

const (
	// countTo is the number of rows at which counting stops.
	countTo = 100_000
	// firstCount is how many of the newest rows are read first. The number grows while most of them are unpublished.
	firstCount = 512
	// scanBytes is the size of the largest table that is read whole if no index yields the newest rows.
	scanBytes = 32 << 20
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
	plans    map[string]string // the query of each table, once it is planned
}

// forget starts over: the marks of another slot or server prove nothing here.
func (b *backlog) forget() { b.marks, b.plans = Marks{}, map[string]string{} }

// countSettings keep a count short, and make it fail if row security hides rows, which would otherwise seem published.
const countSettings = "SET LOCAL statement_timeout = '4s'; SET LOCAL lock_timeout = '1s'; SET LOCAL row_security = off; SET LOCAL jit = off"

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
			delete(b.plans, o.Name)
			all.Rows, all.Age, all.Why = Unknown(), Unknown(), o.Name+": "+err.Error()
			return all, nil
		case err != nil:
			return nil, err
		}
	}
	if proven := b.marks.proven; !proven.At.IsZero() && all.Rows > 0 {
		if limit := Number(v.At.Sub(proven.At).Seconds()); !all.Age.Known() || limit < all.Age {
			all.Age = max(0, limit)
		}
	}
	return all, nil
}

// countTable adds the unpublished rows of one table. It reads more of the newest rows until at least half of them are
// published.
func (b *backlog) countTable(ctx context.Context, conn *pgx.Conn, o outboxsql.Spec, s *Slot, all *Backlog) error {
	query, known := b.plans[o.Name]
	if !known {
		var err error
		if query, err = planCount(ctx, conn, o); err != nil {
			return err
		}
		b.plans[o.Name] = query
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

var (
	errNoOrder     = errors.New("counting the rows of a large table needs an index on seq or outboxes[].order_by")
	errNotReadable = errors.New("the table does not exist, or this role may not read all of its rows; tidegate init --sql prints the grants")
)

// countSQL reads the newest rows. Their 32-bit xmin is extended to 64 bits with the current epoch. A row is unpublished if
// neither the slot's catalog_xmin nor the snapshot of the newest confirmed mark proves that its transaction is confirmed.
const countSQL = `
SELECT count(*), count(*) FILTER (WHERE open), count(*) FILTER (WHERE open AND ours),
       extract(epoch FROM clock_timestamp() - min(created) FILTER (WHERE open AND ours))::float8
  FROM (SELECT created, ours, ($1 = '' OR age(x) BETWEEN 0 AND age(nullif($1, '')::xid))
               AND ($2 = '' OR NOT pg_visible_in_snapshot((base - ((base - x::text::bigint) & 4294967295))::text::xid8, nullif($2, '')::pg_snapshot)) AS open
          FROM (SELECT xmin AS x, %s AS created, %s AS ours%s%s LIMIT %s) newest,
               (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483647 AS base) horizon) rows`

// planCount returns the query for the newest rows of a table. It checks the privileges first: a query that is refused at every
// look would fill the server's log.
func planCount(ctx context.Context, conn *pgx.Conn, o outboxsql.Spec) (string, error) {
	const query = `
		SELECT coalesce(array_agg(a.attname::text) FILTER (WHERE i.indexrelid IS NOT NULL), '{}'), coalesce(max(pg_relation_size(c.oid)), 0),
		       coalesce(bool_and(has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)), false)
		  FROM pg_class c
		  JOIN pg_namespace n ON n.oid = c.relnamespace
		  JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
		  LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indkey[0] = a.attnum AND i.indisvalid AND i.indpred IS NULL
		 WHERE n.nspname = $1 AND c.relname = $2`
	var (
		ordered  []string
		size     int64
		readable bool
	)
	schema, name, _ := strings.Cut(o.Name, ".")
	if err := conn.QueryRow(ctx, query, schema, name).Scan(&ordered, &size, &readable); err != nil {
		return "", err
	}
	if !readable {
		return "", errNotReadable
	}
	columns, err := outboxsql.Columns(ctx, conn, o.Name)
	if err != nil {
		return "", err
	}
	t, order := outboxsql.Partial(o, columns), ""
	for _, column := range t.Growing() {
		if slices.Contains(ordered, column) {
			order = " ORDER BY " + outboxsql.Column(column) + " DESC"
			break
		}
	}
	if order == "" && size > scanBytes {
		return "", errNoOrder
	}
	at := "NULL::timestamptz"
	if !t.CreatedWithoutZone() { // a wrong zone would raise an alarm
		at = t.CreatedAt()
	}
	limit := "$3::bigint"
	if order == "" { // without an order, all rows are read
		limit = "greatest($3::bigint, 1000000000)"
	}
	return fmt.Sprintf(countSQL, at, t.Ours(), t.From(), order, limit), nil
}
