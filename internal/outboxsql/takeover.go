package outboxsql

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// Takeover describes the rows that were no longer pending when tidegate first published a table: another relay has dealt with them. It
// holds values of these rows and not the time, because created_at may come from another clock or time zone. It is stored as JSON.
type Takeover struct {
	// Rows is set if there were such rows.
	Rows bool `json:"rows"`
	// UpTo holds their highest created_at, and their highest value in the due column and the first other order column, by column.
	UpTo map[string]string `json:"up_to,omitempty"`
	// Pending holds the ids of up to maxPending pending rows between them.
	Pending []string `json:"pending,omitempty"`
	// Others holds the ids of up to maxOthers of the rows in a third state, such as failed. An operator may make them pending again.
	Others []string `json:"others,omitempty"`
	// Absence is set if the outbox has left the source, and has returned.
	Absence *Absence `json:"absence,omitempty"`
	// Recorded is false if NATS has no such record.
	Recorded bool `json:"-"`
	// At is when it was recorded.
	At time.Time `json:"-"`
}

// Absence describes the rows that were written after an outbox had first left its source, and that were not pending at its last return.
type Absence struct {
	Left Moment   `json:"left"`
	Done Takeover `json:"done"`
}

const maxPending, maxOthers = 500, 2000

// longestID is the length in bytes up to which records list an id.
const longestID = 100

// Settled returns the condition for our rows that are done, or in a third state.
func (t *Table) Settled() string { return And(t.NotPending(), t.Ours()) }

// Beginning describes the oldest events that a source has left in a stream. It is zero at a first start.
type Beginning struct {
	// IDs holds the ids of the table's first events.
	IDs []string
	// At is when the source's first event was stored.
	At time.Time
}

// earlierRows returns the condition for the rows before a beginning. If the rows of its events are deleted, its time decides. At a first start, all
// rows are before it. If no column shows the order, none is.
func (b Beginning) earlierRows(t *Table) string {
	if b.At.IsZero() {
		return "true"
	}
	var keys []string
	byTime := "false"
	if t.CreatedName() != "" {
		keys = []string{Column(t.CreatedName())}
		byTime = t.Times().Created("<", b.At)
	}
	if !t.order.guessed && !t.order.ByVersion && len(t.leading()) > 0 {
		column := t.leading()[0]
		keys = append(keys, t.types().ordered(column, "t."+t.types().sortKey(column)))
		if t.GrowthOf(column).Grows() { // otherwise it only orders rows of the same time
			slices.Reverse(keys)
		}
	}
	if len(keys) == 0 {
		return "false"
	}
	list := strings.Join(keys, ", ")
	first := "SELECT " + list + t.From() + " WHERE " + t.HasID(b.IDs) + " ORDER BY " + list + " LIMIT 1"
	return "coalesce((" + list + ") < (" + first + "), " + byTime + ")"
}

// ReadTakeover describes the rows before a beginning that are not pending now. tx must have the settings AsReplicated.
func ReadTakeover(ctx context.Context, tx pgx.Tx, t *Table, began Beginning) (Takeover, error) {
	k := Takeover{UpTo: map[string]string{}}
	columns := []string{t.CreatedName()}
	if !t.order.guessed {
		columns = append(append(columns, t.Due), t.leading()...)
	}
	from := t.From() + " WHERE " + And(t.Settled(), began.earlierRows(t))
	if err := tx.QueryRow(ctx, "SELECT EXISTS (SELECT"+from+")").Scan(&k.Rows); err != nil || !k.Rows {
		return k, err
	}
	for _, name := range slices.Compact(columns) {
		if name == "" {
			continue
		}
		sql := "SELECT t." + t.types().sortKey(name) + from + " AND " + Column(name) + " IS NOT NULL ORDER BY 1 DESC LIMIT 1"
		err := Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			k.UpTo[name] = string(row[0].Data)
			return nil
		})
		if err != nil {
			return k, err
		}
	}
	var err error
	if k.Pending, err = readIDs(ctx, tx, t, And(t.Unpublished(), k.upTo(t)), maxPending); err == nil && t.Published.Done != "" {
		k.Others, err = readIDs(ctx, tx, t, And(t.Settled(), "("+t.Done()+") IS NOT TRUE"), maxOthers)
	}
	return k, err
}

// readIDs returns the ids of some rows that meet a condition. It leaves out long ones.
func readIDs(ctx context.Context, tx pgx.Tx, t *Table, where string, most int) ([]string, error) {
	id := t.ID() + "::text"
	sql := "SELECT " + id + t.From() + " WHERE " + And(where, "octet_length("+id+") <= "+strconv.Itoa(longestID)) + " LIMIT " + strconv.Itoa(most)
	return firstValues(ctx, tx, sql)
}

// upTo returns the condition for the rows that exceed none of the values in k.UpTo. A NULL exceeds nothing.
func (k Takeover) upTo(t *Table) string {
	var terms []string
	for _, name := range slices.Sorted(maps.Keys(k.UpTo)) {
		if t.Has(name) {
			column, bound := t.types().orderedSides(name, "t."+t.types().sortKey(name), k.UpTo[name])
			terms = append(terms, "("+column+" > "+bound+") IS NOT TRUE")
		}
	}
	if len(terms) == 0 && len(k.UpTo) > 0 {
		return k.upToRenamed(t)
	}
	return And(terms...)
}

// upToRenamed returns the condition for the rows up to k.UpTo, if all columns that it names were renamed. The form of a value, number or
// time, then shows its column. Without a bound, every later row would count as another relay's.
func (k Takeover) upToRenamed(t *Table) string {
	byNumber, byTime := "true", "true"
	for _, value := range slices.Sorted(maps.Values(k.UpTo)) { // of two times, the later one stays
		_, noNumber := strconv.ParseInt(value, 10, 64)
		date, _, _ := strings.Cut(value, " ")
		_, noTime := time.Parse(time.DateOnly, date)
		switch {
		case noNumber == nil && t.Numbered():
			byNumber = "(" + Column(t.leading()[0]) + " > " + value + ") IS NOT TRUE"
		case noTime == nil && isTime(t.TypeOf(t.CreatedName())):
			byTime = "(" + Column(t.CreatedName()) + " > " + Literal(value) + ") IS NOT TRUE"
		}
	}
	switch {
	case byNumber != "true":
		return byNumber
	case byTime == "true" && t.CreatedName() != "":
		return "(" + t.Times().Created(">", k.At) + ") IS NOT TRUE"
	}
	return byTime
}

// Condition returns the condition for the rows that k describes.
func (k Takeover) Condition(t *Table) string {
	if a := k.Absence; a != nil {
		k.Absence = nil
		done := a.Done
		done.At = k.At
		return Or(k.Condition(t), And(done.Condition(t), t.Times().after(a.Left)))
	}
	if !k.Rows {
		return "false"
	}
	isNot := func(ids []string) string { return t.ID() + "::text <> ALL (ARRAY[" + List(ids, Literal) + "]::text[])" }
	before := And(t.Settled(), k.upTo(t), isNot(k.Pending))
	if t.Marks && len(k.Others) > 0 { // if such a row is done now, polling has published it
		before = And(before, "(("+t.Done()+") IS NOT TRUE OR "+isNot(k.Others)+")")
	}
	return before
}

// Has reports whether k shows that the rows with an id were done before. It does not if k cannot tell them from later rows: no column
// bounds them, or more rows were pending between them than k lists. It only looks for one of our rows with the id that k does not describe, so it
// is also true if there is no row with the id.
func (k Takeover) Has(ctx context.Context, conn *pgx.Conn, s Spec, id []byte) (bool, error) {
	if len(k.UpTo) == 0 || len(k.Pending) >= maxPending {
		return false, nil
	}
	later, err := readOne(ctx, conn, s, "", []any{string(id)}, func(t *Table) string {
		return " WHERE " + And(t.IDIs("$1"), t.Ours(), "("+k.Condition(t)+") IS NOT TRUE")
	})
	return err == nil && later.Values == nil, err
}

// PendingSince returns the condition for the pending rows that may not have been pending at a takeover.
func (k Takeover) PendingSince(t *Table) string {
	if !k.Rows {
		return "false"
	}
	return And(t.Unpublished(), Or(k.upTo(t), t.listed(k.Others)), "NOT "+Or(t.listed(k.Pending)))
}

// MadeByMigrate reports whether tidegate migrate has created the table. A migration leaves an existing table of the same name as it is, so
// name and columns do not suffice. The table must also have kept one of the settings that the migration gives to autovacuum.
func MadeByMigrate(ctx context.Context, q Querier, table string) (own bool, err error) {
	if err := q.QueryRow(ctx, madeByMigrateSQL(), table).Scan(&own); err != nil {
		return false, fmt.Errorf("read storage parameters of %s: %w", table, err)
	}
	return own, nil
}

// QueueOrigin adds MadeByMigrate and MayRead of a table to a batch, which then fills the results.
func QueueOrigin(batch *pgx.Batch, table string, own, mayRead *bool) {
	batch.Queue(madeByMigrateSQL()+", ("+mayReadQuery+")", table).QueryRow(func(row pgx.Row) error { return row.Scan(own, mayRead) })
}

func madeByMigrateSQL() string {
	const (
		named   = "substr($1, strpos($1, '.') + 1) IN ('outbox', 'feature_outbox')"
		columns = "ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid) @> '{id,seq,event_type,created_at,published_at}'"
		tuned   = "reloptions && '{autovacuum_vacuum_threshold=5000,autovacuum_vacuum_insert_threshold=50000,autovacuum_analyze_threshold=20000," +
			"autovacuum_vacuum_scale_factor=0,autovacuum_vacuum_insert_scale_factor=0,autovacuum_analyze_scale_factor=0}'"
		untouched = "reloptions @> '{autovacuum_vacuum_insert_threshold=50000,autovacuum_analyze_threshold=20000}'" // also under another name
	)
	return "SELECT EXISTS (SELECT FROM pg_class c WHERE oid IN (" + pgcatalog.Parts("("+oidOfName+")") + ") AND " + Or(untouched, And(named, columns, tuned)) + ")"
}
