// Package maintain deletes old rows from outbox tables, and creates and drops partitions. A row is deleted only if it is older than
// retention.keep, and if there is proof that it was published, was done before the takeover, or was left out by a person.
package maintain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Maintainer maintains the outboxes of a source. Only one goroutine may use it.
type Maintainer struct {
	Source   *source.Source
	DryRun   bool                           // report what would be done, and change nothing
	Timeout  time.Duration                  // how long to wait until everything that is committed now is published
	Progress func(doing string, rows int64) // receives the progress; may be nil

	change *pgx.Conn // deletes rows, creates and drops partitions
	read   *pgx.Conn // proves what is published, also while change has an open transaction
	now    time.Time // the server's time at the beginning of the run

	patience outboxsql.Patience
	// hidesRows names an outbox whose rows the role may delete, but for its row security. It may be empty.
	hidesRows string
}

// Result is what a run has done with one outbox, or would do, and what the outbox looks like afterwards.
type Result struct {
	Table    string     `json:"table"`
	Deleted  int64      `json:"deleted_rows"`
	Created  []string   `json:"created_partitions"`
	Dropped  []string   `json:"dropped_partitions"`
	Kept     string     `json:"kept,omitempty"` // why no row is deleted
	KeptRows []KeptRows `json:"kept_rows"`      // rows that are old enough, and stay
	// Denied is set by a dry run whose role lacks a privilege of the real run. It says how to get that.
	Denied string `json:"denied,omitempty"`

	Ahead      *int  `json:"partitions_ahead,omitempty"` // that begin in the future; nil: the table is not partitioned by time
	Bytes      int64 `json:"table_bytes"`
	IndexBytes int64 `json:"index_bytes"`
	DeadRows   int64 `json:"dead_rows"`
	// SizeUnknown means that the last three numbers could not be read, and are 0.
	SizeUnknown bool `json:"size_unknown,omitempty"`
}

// Run maintains every outbox once. If one of them cannot be read, or stays locked, the others are maintained. Errors are *exitcode.Error.
// The results are valid together with an error, and lack the outboxes that could not be opened. Run may be called again.
func (m *Maintainer) Run(ctx context.Context) (results []*Result, err error) {
	defer func() { err = errorpolicy.ToExit(m.adviseRole(err)) }()
	if len(m.Source.Outboxes) == 0 {
		return []*Result{}, nil
	}

	m.patience = outboxsql.Patience{}
	m.hidesRows = ""
	src := m.Source
	if len(m.Source.Outboxes) > 1 { // a single outbox may wait for its lock, because no other waits behind it
		src = src.With(src.Config.With(src.Config.Waits.Or(pgsession.Long())))
	}
	if m.change, err = src.ConnectSQL(ctx, "maintain"); err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, m.change)
	if m.read, err = src.ConnectSQL(ctx, "maintain_look"); err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, m.read)
	if err := m.read.QueryRow(ctx, "SELECT now()").Scan(&m.now); err != nil {
		return nil, fmt.Errorf("read the server's time: %w", err)
	}

	described, err := m.Source.Describe(ctx, m.read)
	if err != nil {
		return nil, err
	}

	var tables []*outbox
	var failed []error
	for _, o := range m.Source.Outboxes {
		t, err := m.open(ctx, described, o)
		if err = m.noteWait(ctx, err); err == nil {
			tables, results = append(tables, t), append(results, &t.Result)
			err = m.createAhead(ctx, t) // needs no proof, and must not wait for one
		}
		failed = append(failed, err)
	}

	failed = append(failed, m.clean(ctx, tables))
	for _, t := range tables {
		failed = append(failed, m.noteWait(ctx, m.measure(ctx, t)))
	}
	return results, errors.Join(failed...)
}

// noteWait returns the error of an outbox. After the first that has waited for a lock in vain, it shortens the waits of the others.
func (m *Maintainer) noteWait(ctx context.Context, err error) error {
	if !m.patience.Note(err) {
		return err
	}
	limit := pgsession.Setting{Name: "lock_timeout", Value: fmt.Sprint(m.patience.Limit().Milliseconds())}
	return errors.Join(err, pgsession.Set(ctx, m.change.PgConn(), limit), pgsession.Set(ctx, m.read.PgConn(), limit))
}

// clean deletes what is published and old enough. A partition with a range of created_at is dropped as a whole, or not at all. Any other loses
// single rows. Without a proof nothing is deleted; an error of one outbox or partition does not stop the others.
func (m *Maintainer) clean(ctx context.Context, tables []*outbox) error {
	var due []*outbox
	for _, t := range tables {
		if t.Kept == "" {
			due = append(due, t)
		}
	}
	if len(due) == 0 {
		return nil
	}

	p, err := m.prove(ctx, due)
	if err != nil {
		return fmt.Errorf("no row is deleted: %w", err)
	}
	var failed []error
	for _, t := range due {
		if t.reasons == nil {
			failed = append(failed, t.unproven)
			continue
		}
		var expired []string
		for _, part := range t.partitions {
			isYoung := part.To != nil && part.To.After(m.cutoff())
			if part.Name == t.needed || isYoung {
				continue
			}
			switch err := m.requireSent(ctx, t, part.Name); {
			case err != nil:
				failed = append(failed, m.noteWait(ctx, err))
			case part.To != nil:
				expired = append(expired, part.Name)
			default:
				failed = append(failed, m.noteWait(ctx, m.deleteRows(ctx, t, part.Name, p)))
			}
		}
		for names := range slices.Chunk(expired, droppedAtOnce) {
			failed = append(failed, m.drop(ctx, t, names, p))
		}
	}
	return errors.Join(append(failed, refuseUnindexed(due))...)
}

// cutoff returns the time before which a row must have been created to be deleted.
func (m *Maintainer) cutoff() time.Time { return m.now.Add(-m.Source.Config.Retention.Keep) }

func (m *Maintainer) showProgress(doing string, rows int64) {
	if m.Progress != nil {
		m.Progress(doing, rows)
	}
}

// outbox is an outbox as it is in the database.
type outbox struct {
	Result
	name       string // quoted for SQL
	source     *source.Outbox
	sql        *outboxsql.Table
	partitions []partition
	needed     string   // the partition from which pg_partman continues; it is not dropped
	unindexed  []string // the partitions that deleteRows has left alone, because they are large and lack an index

	boundary outboxsql.Boundary
	attached []outboxsql.Attachment
	reasons  rowstate.Rules // why a row may have to stay; nil until prove has found them, and no row is deleted then
	unproven error          // why prove has not found them
}

// partition is a table with rows: a partition of an outbox, or the outbox itself.
type partition struct {
	Name     string     // quoted for SQL
	From, To *time.Time // the range of created_at; nil: it may have rows of any time
	Options  string     // storage parameters
}

// open reads the partitions of an outbox. It sets Kept if no row may be deleted. Such an outbox needs no created_at, and still gets
// new partitions.
func (m *Maintainer) open(ctx context.Context, described source.Described, o *source.Outbox) (*outbox, error) {
	sql, err := described.Open(o)
	if errors.Is(err, outboxsql.ErrMissing) {
		err = &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "create it, correct outboxes[].table, or remove it from outboxes if it is gone for good"}
	}
	if err != nil {
		return nil, err
	}
	t := &outbox{name: sql.Quoted(), sql: sql, source: o}
	t.Result = Result{Table: o.Table.Name, Created: []string{}, Dropped: []string{}, KeptRows: []KeptRows{}}

	var sharded, hidesRows bool
	query := "SELECT " + pgcatalog.Sharded("$1::text::regclass::oid") + ", row_security_active($1) AND has_table_privilege($1, 'DELETE')"
	if err := m.read.QueryRow(ctx, query, t.name).Scan(&sharded, &hidesRows); err != nil {
		return nil, fmt.Errorf("read the properties of %s: %w", t.Table, err)
	}
	if hidesRows {
		m.hidesRows = t.Table
	}
	switch {
	case sharded && !m.Source.Polls():
		t.Kept = pgcatalog.ShardedSeen
	case m.Source.Config.Retention.Keep == 0:
		t.Kept = "retention.keep is 0; set it to at least 192h, and a day more than any max_age"
	case o.Config.Rows == "deleted":
		t.Kept = "the application deletes its rows (rows: deleted)"
	case sql.Deletes:
		t.Kept = "the bridge deletes published rows itself (poll.published: delete)"
	case sql.CreatedName() == "":
		return nil, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("maintain %s: no column shows when a row was created", o.Table.Name),
			Hint: "map one as outboxes[].columns.created_at; if the table has none, tidegate doctor prints how to add one",
		}
	}

	t.partitions, err = partitionsOf(ctx, m.read, sql)
	return t, err
}

// measure reads the size of an outbox with its partitions.
func (m *Maintainer) measure(ctx context.Context, t *outbox) error {
	const query = `SELECT sum(pg_table_size(relid)), sum(pg_indexes_size(relid)), sum(pg_stat_get_dead_tuples(relid))::bigint
		FROM (SELECT relid FROM pg_partition_tree($1::text::regclass) UNION SELECT $1::text::regclass) AS tables`
	if err := m.read.QueryRow(ctx, query, t.name).Scan(&t.Bytes, &t.IndexBytes, &t.DeadRows); err != nil {
		t.SizeUnknown = true
		return fmt.Errorf("read size of %s: %w", t.Table, err)
	}
	return nil
}
