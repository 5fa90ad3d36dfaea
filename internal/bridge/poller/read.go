package poller

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// lockAll tries to lock every partition of a table until the transaction ends, and returns those that it got. It skips
// partitions that another worker has locked. If partition 0 is one of those, it locks none. A caller that needs all
// partitions must check the length of the result.
func (t *table) lockAll(ctx context.Context) (parts []int32, err error) {
	err = t.db.QueryRow(ctx, "SELECT "+string(outboxsql.ClaimAll(t.Table.Name))).Scan(&parts)
	return parts, err
}

// query runs a statement of t.sql, and passes the resulting rows to the function each. Once each returns false, the
// remaining rows are received and dropped. each may keep its row. It must not use t.db, which is still busy with the
// statement.
func (t *table) query(ctx context.Context, query string, args []any, each func(*row) bool) error {
	more := true
	described := *t.described
	described.Spec = described.Within(t.res.Conn.MaxPayload())
	return described.Rows(ctx, t.db.Conn, query, args, outboxsql.ColValues, func(all decoder.Tuple, omitted outboxsql.Omitted) error {
		if !more {
			return nil
		}
		number := func(i int) int64 {
			if i >= len(all) || all[i].Data == nil {
				return 0
			}
			n, _ := strconv.ParseInt(string(all[i].Data), 10, 64)
			return n
		}

		end := outboxsql.ColValues + len(t.described.Binding.Columns())
		values := all[outboxsql.ColValues:end]
		r := &row{
			Row:              t.res.Pool.Row(inflight.Record{Outbox: t.Outbox, Binding: t.described.Binding, Values: values, Omitted: omitted}),
			relation:         number(outboxsql.ColRelation),
			ctid:             string(all[outboxsql.ColCtid].Data),
			xmin:             number(outboxsql.ColXmin),
			part:             int32(number(outboxsql.ColPart)),
			orderValue:       number(outboxsql.ColOrderValue),
			secondOrderValue: number(outboxsql.ColSecondOrderValue),
			rowIdentity:      number(outboxsql.ColRowIdentity),
			aggregate:        number(outboxsql.ColAggregate),
			id:               number(outboxsql.ColID),
			version:          number(outboxsql.ColVersion),
			rank:             int(number(end)),
			sum:              number(end + 1),
		}
		r.Owner = r
		if i := t.sql.TextOrder; i >= 0 {
			r.orderText = string(values[i].Data)
		}

		if r.Event.ID == nil {
			r.Unnamed = ";" + string(all[outboxsql.ColRowIdentity].Data) // a name for a row without an id; no real key begins with a semicolon
		}
		if t.sql.Paged && r.hasAggregate() {
			sum := sha256.Sum256([]byte(string(r.Event.AggregateType) + "\x00" + string(r.Event.AggregateID)))
			r.aggregate = int64(binary.BigEndian.Uint64(sum[:]))
		}
		more = each(r)
		return nil
	})
}

// readRows reads up to limit due rows of some partitions, and calls each with them in the table's order. Every partition
// gets an equal share of limit, unless the table is read as a whole (t.sql.Whole).
//
// The partitions must have been locked by an earlier statement. A statement that both locked and read could use a snapshot
// from before the previous holder's commit. It would then see rows as unpublished that were just marked.
func (t *table) readRows(ctx context.Context, parts []int32, blocked blockedRows, limit int, each func(*row) bool) error {
	query, args := t.readStatement(parts, blocked, limit)
	return t.query(ctx, query, args, each)
}

// readListed reads the due rows that a batch record lists, and calls each with them in the table's order, until that returns
// false. It leaves out blocked rows. ids holds hashes of row ids. Only their low four bytes are compared, so an unlisted row
// may match by chance.
func (t *table) readListed(ctx context.Context, parked *parkedRows, parts []int32, ids []int64, each func(*row) bool) error {
	if len(ids) == 0 {
		return nil
	}
	blocked := parked.blocked(t)
	return t.query(ctx, t.sql.Listed(false), []any{parts, ids}, func(r *row) bool {
		// A row that was parked without an aggregate waits for its retry, even if it has been corrected and has one now.
		entry := parked.find(r)
		parkedWithoutAggregate := entry != nil && entry.State == parking.Parked && entry.Aggregate == ""
		if blocked.has(r) || parkedWithoutAggregate {
			return true
		}
		return each(r)
	})
}

// locate looks up the rows of some parked entries in their table. It returns them by the name of the entry, without their
// values. An entry whose row was marked or deleted is absent from the result. If several unpublished rows have the same
// name, it returns the first in the table's order. An entry has no key if that is very long: see outboxsql.Polling.Named.
func (t *table) locate(ctx context.Context, entries []*parking.Row) (map[string]*row, error) {
	found, ids := map[string]*row{}, make([]string, len(entries))
	if len(entries) == 0 {
		return found, nil
	}
	for i, entry := range entries {
		ids[i] = event.KeyID(entry.Key)
	}
	return found, t.query(ctx, t.sql.Named(), []any{ids}, func(r *row) bool {
		if name := bucket.NameOf(r.Row); found[name] == nil {
			found[name] = r
		}
		r.Row = nil
		return true
	})
}

// postponedTo returns the due time of a parked row, if that is in the future, and otherwise "". No batch reads the row before then. So a
// request to retry it is answered with that time, instead of waiting.
func (q *requests) postponedTo(ctx context.Context, entry *parking.Row) (string, error) {
	t := q.tableOf(entry)
	if t == nil || t.described.Due == "" || entry.Key == "" {
		return "", nil
	}
	if err := q.db.setPolling(ctx, true); err != nil {
		return "", err
	}
	row, err := outboxsql.One(ctx, q.db.Conn, t.Spec(), []byte(event.KeyID(entry.Key)), entry.Key)
	if outboxsql.NotOfType(err) { // the id's column has another type now, so no row has this id
		return "", nil
	}
	return row.NotBefore, err
}

// hasUnpublished reports whether the row of a parked entry is still in its table and unpublished. Several rows may have the
// entry's order value, so the id is compared too. It uses a transaction of its own.
func (t *table) hasUnpublished(ctx context.Context, entry *parking.Row) (found bool, err error) {
	if err := t.db.begin(ctx); err != nil {
		return false, err
	}
	if t.sql.ByID {
		var rows map[string]*row
		rows, err = t.locate(ctx, []*parking.Row{entry})
		found = rows[entry.Name] != nil
	} else {
		err = t.query(ctx, t.sql.At(), []any{everyPartition(), entry.RowIdentity}, func(r *row) bool {
			neitherHasID := r.Event.Key == nil && entry.Key == ""
			found = neitherHasID || bucket.NameOf(r.Row) == entry.Name
			return !found
		})
	}
	if err == nil {
		_, err = t.db.Exec(ctx, "commit")
	}
	return found, err
}
