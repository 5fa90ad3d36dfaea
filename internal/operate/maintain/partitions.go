package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/anonymous"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// aheadTime and aheadCount limit how far partitions are created ahead: 14 daily ones, or 72 hourly ones.
	aheadTime  = 14 * 24 * time.Hour
	aheadCount = 72
)

// partitionsOf returns the partitions of an outbox, sorted by their range of created_at; those without a range come last. For a
// table without partitions it returns the table itself. Foreign tables are left out: their rows are not in the WAL.
func partitionsOf(ctx context.Context, q *pgx.Conn, t *outboxsql.Table) ([]partition, error) {
	const query = `
		SELECT format('%I.%I', n.nspname, c.relname), r[1]::timestamptz, r[2]::timestamptz, coalesce(array_to_string(c.reloptions, ', '), '')
		  FROM (SELECT relid, level FROM pg_partition_tree($1::text::regclass) WHERE isleaf
		        UNION SELECT oid, 0 FROM pg_class WHERE oid = $1::text::regclass AND relkind = 'r') AS p
		  JOIN pg_class c ON c.oid = p.relid AND c.relkind = 'r' JOIN pg_namespace n ON n.oid = c.relnamespace
		  LEFT JOIN regexp_match(pg_get_expr(c.relpartbound, c.oid), '^FOR VALUES FROM \(''([^'']+)''\) TO \(''([^'']+)''\)$') AS r
		       ON p.level = 1 AND pg_get_partkeydef($1::text::regclass) = format('RANGE (%I)', $2::text)
		 ORDER BY 3, 1`
	by := t.CreatedName()
	if t.Times().CreatedInMillis() { // such partitions are left to their maker, and their rows are deleted
		by = ""
	}
	rows, err := q.Query(ctx, query, t.Quoted(), by)
	if err != nil {
		return nil, fmt.Errorf("read partitions of %s: %w", t.Name, err)
	}
	partitions, err := pgx.CollectRows(rows, pgx.RowToStructByPos[partition])
	if err != nil {
		return nil, fmt.Errorf("read partitions of %s: %w", t.Name, err)
	}
	return partitions, nil
}

// createAhead creates future partitions, each as long as the last one. Rows without a partition go to the default partition. A
// range that already has rows there gets no partition. It sets t.Ahead, and does nothing for an outbox that is not partitioned by time. If
// pg_partman manages the outbox, or that cannot be checked, it creates none, and sets t.needed. A dry run lists in t.Created what it would try.
func (m *Maintainer) createAhead(ctx context.Context, t *outbox) error {
	var last partition
	ahead := 0
	for _, p := range t.partitions {
		if p.To != nil {
			last = p
		}
		if p.From != nil && p.From.After(m.now) {
			ahead++
		}
	}
	if last.To == nil {
		return nil
	}
	t.Ahead = &ahead

	if managed, err := m.managedByPartman(ctx, t); err != nil || managed {
		t.needed = last.Name
		if err != nil {
			return fmt.Errorf("check whether pg_partman manages %s: %w", t.Table, err)
		}
		return nil
	}

	from, length := *last.To, last.To.Sub(*last.From)
	// ATTACH PARTITION locks and reads the whole default partition. All inserts go there if no partition covers the present. A new
	// partition begins at least a minute from now: otherwise inserts waiting for the default partition would fail.
	limit, soon := 500*time.Millisecond, m.now.Add(time.Minute)
	coversPresent := func(p partition) bool { return p.To != nil && !p.From.After(m.now) && p.To.After(soon) }
	if slices.ContainsFunc(t.partitions, coversPresent) {
		limit = 10 * time.Second
	}
	if !from.After(soon) { // skip whole ranges, so that daily partitions still begin at the same hour
		from = from.Add(soon.Sub(from).Truncate(length) + length)
	}

	for end := m.now.Add(min(aheadTime, aheadCount*length)); from.Before(end); from = from.Add(length) {
		name := partitionName(t.Table, from, length)
		m.showProgress("creating partition "+name, 0)
		err := m.attach(ctx, t, name, last.Options, from, from.Add(length), limit)
		switch code := pgerr.Code(err); {
		case code == pgerr.CheckViolation: // the default partition has rows of this range already
			continue
		case code == pgerr.QueryCanceled:
			return &exitcode.Error{
				Code: exitcode.Postgres, Err: fmt.Errorf("create partition %s: the default partition is too large to be checked while writers wait", name),
				Hint: "see docs/maintenance.md, \"A large default partition\"",
			}
		case err != nil:
			return fmt.Errorf("create partition %s: %w", name, err)
		}
		t.Created = append(t.Created, name)
		ahead++
	}
	return nil
}

// partitionName returns the name of a new partition, such as public.outbox_p20261217.
func partitionName(table string, from time.Time, length time.Duration) string {
	layout := "_p20060102"
	if length%(24*time.Hour) != 0 {
		layout += "_1504"
	}
	const longest = 63 // bytes of a name without its schema
	schema := strings.Index(table, ".") + 1
	return table[:min(len(table), schema+longest-len(layout))] + from.UTC().Format(layout)
}

// attach creates a table and makes it a partition. CREATE TABLE … PARTITION OF would lock the outbox against all its writers. This blocks
// writers only to the default partition, at most for limit. A dry run only checks the privilege.
func (m *Maintainer) attach(ctx context.Context, t *outbox, name, options string, from, to time.Time, limit time.Duration) error {
	if m.DryRun {
		return m.checkMayPartition(ctx, t)
	}
	if options != "" {
		options = "WITH (" + options + ")"
	}
	const bound = "2006-01-02 15:04:05.999999Z07:00"
	return m.inOwnerTx(ctx, t, func(tx pgx.Tx) error {
		sql := fmt.Sprintf(`SET LOCAL statement_timeout = %[6]d; CREATE TABLE %[1]s (LIKE %[2]s INCLUDING ALL EXCLUDING INDEXES EXCLUDING IDENTITY) %[3]s;
			%[7]s ALTER TABLE %[2]s ATTACH PARTITION %[1]s FOR VALUES FROM ('%[4]s') TO ('%[5]s')`,
			outboxsql.Quote(name), t.name, options, from.UTC().Format(bound), to.UTC().Format(bound), limit.Milliseconds(), anonymous.RevokeTable(outboxsql.Quote(name)))
		_, err := tx.Exec(ctx, sql, pgx.QueryExecModeSimpleProtocol)
		return err
	})
}

// droppedAtOnce is how many partitions are dropped in a transaction. Each locks the outbox for some milliseconds more, and each
// transaction has to wait for the bridge.
const droppedAtOnce = 10

// lockedFor is how long partitions may be locked until the bridge has confirmed what they hold.
const lockedFor = 2 * time.Second

// drop drops partitions whose rows are all old enough, except those with a row that is not published.
// names must not be empty. Only a dry run uses p: a real one makes a new proof under its lock.
func (m *Maintainer) drop(ctx context.Context, t *outbox, names []string, p *proof) error {
	m.showProgress("dropping partitions of "+t.Table, 0)
	if m.DryRun {
		if err := m.checkMayPartition(ctx, t); err != nil {
			return err
		}
		published, err := m.allPublished(ctx, m.read, t, names, p)
		t.Dropped = append(t.Dropped, published...)
		return err
	}

	began := time.Now()
	dropped, err := m.dropUnderLock(ctx, t, names)
	for errors.Is(err, errBehind) && time.Since(began) < m.Timeout {
		if _, err = m.prove(ctx, nil); err != nil { // the bridge catches up while nothing is locked
			break
		}
		dropped, err = m.dropUnderLock(ctx, t, names)
	}
	if err != nil {
		return fmt.Errorf("drop partitions %s to %s: %w", names[0], names[len(names)-1], err)
	}
	t.Dropped = append(t.Dropped, dropped...)
	return nil
}

// dropUnderLock is one attempt of drop. It returns the partitions that it has dropped.
func (m *Maintainer) dropUnderLock(ctx context.Context, t *outbox, names []string) (dropped []string, err error) {
	err = m.inOwnerTx(ctx, t, func(tx pgx.Tx) error {
		// Once the lock is granted, every transaction that has written to the partitions has ended, and no other can. So a proof that is
		// made now is one for all of their rows.
		if _, err := tx.Exec(ctx, "LOCK TABLE ONLY "+strings.Join(names, ", ONLY ")+" IN SHARE ROW EXCLUSIVE MODE"); err != nil {
			return err
		}
		quick := *m // writers of old rows wait for this
		quick.Timeout = min(m.Timeout, lockedFor)
		p, err := quick.prove(ctx, nil)
		if err == nil {
			err = p.obstacles[t.Table]
		}
		if err != nil {
			return err
		}
		if dropped, err = m.allPublished(ctx, tx, t, names, p); err != nil {
			return err
		}
		for _, name := range dropped {
			if _, err := tx.Exec(ctx, "ALTER TABLE "+t.name+" DETACH PARTITION "+name+"; DROP TABLE "+name, pgx.QueryExecModeSimpleProtocol); err != nil {
				return err
			}
		}
		return nil
	})
	return dropped, err
}

// allPublished returns the partitions whose rows may all be deleted, and counts the rows that keep the others.
func (m *Maintainer) allPublished(ctx context.Context, sql outboxsql.Querier, t *outbox, names []string, p *proof) (published []string, err error) {
	for _, name := range names {
		var reasons []int
		var rows []int64
		query := "SELECT array_agg(reason), array_agg(n) FROM (SELECT " + m.keepReasonSQL(t, "NOT ("+p.missing+")") + " AS reason, count(*) AS n FROM ONLY " + name +
			" AS t GROUP BY 1) AS counted WHERE reason IS NOT NULL"
		if err := sql.QueryRow(ctx, query, p.parkedIn(t)).Scan(&reasons, &rows); err != nil {
			return nil, err
		}
		t.countKept(reasons, rows)
		if len(reasons) == 0 {
			published = append(published, name)
		}
	}
	return published, nil
}

// Writers queue behind a change of partitions while it waits for its lock. So it waits only briefly, and tries often.
const (
	lockTries = 20
	lockPause = time.Second
)

// inOwnerTx changes partitions in a transaction, as the owner of the outbox. It tries again if it does not get a lock at once.
// So do may run several times, each in a new transaction.
func (m *Maintainer) inOwnerTx(ctx context.Context, t *outbox, do func(pgx.Tx) error) error {
	var owner string
	const query = "SELECT pg_get_userbyid(relowner) FROM pg_class WHERE oid = $1::text::regclass"
	if err := m.change.QueryRow(ctx, query, t.name).Scan(&owner); err != nil {
		return err
	}
	for try := 1; ; try++ {
		err := pgx.BeginFunc(ctx, m.change, func(tx pgx.Tx) error {
			// Writers wait behind a lock that is not granted at once.
			if _, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '100ms'; SET LOCAL ROLE "+pgquote.Ident(owner), pgx.QueryExecModeSimpleProtocol); err != nil {
				return err
			}
			return do(tx)
		})
		if pgerr.Is(err, pgerr.InsufficientPrivilege) {
			return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: m.ownerHint(ctx, owner)}
		}
		if !pgerr.Is(err, pgerr.LockNotAvailable) || try == lockTries {
			return err
		}
		if err := retry.Sleep(ctx, lockPause); err != nil {
			return err
		}
	}
}
