package outboxsql

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// SamplePending returns the ids of about most pending rows, with some of each partition. more means that it may have left rows out.
// After an error, it returns those that it has read.
func SamplePending(ctx context.Context, tx pgx.Tx, t *Table, most int) (ids []string, more bool, err error) {
	rows, _ := tx.Query(ctx, "SELECT oid FROM pg_class WHERE relkind = 'r' AND oid IN ("+pgcatalog.Parts("("+oidOfName+")")+")", t.Name) // CollectRows returns its error
	parts, err := pgx.CollectRows(rows, pgx.RowTo[uint32])
	if err != nil {
		return nil, true, err
	}
	for _, oid := range parts {
		within, err := InPartition(ctx, tx, oid)
		if err != nil {
			return ids, true, err
		}
		share := max(1, most/len(parts))
		read, err := firstValues(ctx, tx, t.somePending(within, share))
		ids = append(ids, read...)
		if err != nil {
			return ids, true, err
		}
		more = more || len(read) == share
	}
	return ids, more, nil
}

// SampleWhole is SamplePending for a table without parts, whose OID is given. It sends the statements of first before its own, in one round
// trip. PostgreSQL converts the ids, so the database must need no charset.Charset.
func SampleWhole(ctx context.Context, tx pgx.Tx, t *Table, oid uint32, most int, first ...string) (ids []string, more bool, err error) {
	var batch pgx.Batch
	for _, statement := range first {
		batch.Queue(statement)
	}
	batch.Queue(t.somePending(fmt.Sprint("t.tableoid = ", oid), most)).Query(func(rows pgx.Rows) error {
		var id string
		_, err := pgx.ForEachRow(rows, []any{&id}, func() error {
			ids = append(ids, id)
			return nil
		})
		return err
	})
	err = tx.SendBatch(ctx, &batch).Close()
	return ids, err != nil || len(ids) == most, err
}

// somePending returns a query for the ids of some pending rows that meet a condition.
func (t *Table) somePending(within string, most int) string {
	return fmt.Sprint("SELECT ", t.ID(), t.From(), " WHERE ", And(within, t.Unpublished(), t.ID()+" IS NOT NULL"), " LIMIT ", most)
}

// IDIn returns the id in a row that has all columns of a binding. It is nil for NULL.
func IDIn(b *event.Binding, row decoder.Tuple) []byte {
	return row[slices.IndexFunc(b.Columns(), func(c event.Column) bool { return c.Name == b.IDColumn() })].Data
}

// AbsentIDs returns those of some ids that no row has now. ids must not be empty. If one does not fit the type of the column, all are compared as
// text, which reads the whole table. settings are as in Reading.
func AbsentIDs(ctx context.Context, conn *pgx.Conn, t *Table, ids []string, settings ...string) (map[string]bool, error) {
	absent := map[string]bool{}
	for _, id := range ids {
		absent[id] = true
	}
	dropPresent := func(where string) error {
		return Reading(ctx, conn, func(tx pgx.Tx) error {
			return Rows(ctx, tx, "SELECT "+t.ID()+t.From()+" WHERE "+where, nil, func(row decoder.Tuple) error {
				delete(absent, string(row[0].Data))
				return nil
			})
		}, settings...)
	}
	err := dropPresent(t.IDIn(ids)) // this can use an index
	if NotOfType(err) {
		err = dropPresent(t.HasID(ids))
	}
	return absent, err
}
