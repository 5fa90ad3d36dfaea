package earlier

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// hasRowOf reports whether events were made from rows of the table. One match among their samples is enough. False proves nothing: it is also
// the result if the role may not read the table, or if the keys have neither a uuid nor a time.
func (c nameCheck) hasRowOf(ctx context.Context, events []trace) (bool, error) {
	tried := slices.DeleteFunc(samples(c.table, events), func(e trace) bool { return c.absent[e.key] })
	if len(tried) == 0 {
		return false, nil
	}
	if may, err := outboxsql.MayRead(ctx, c.sql, c.table.Name); !may || err != nil {
		return false, err
	}
	for _, e := range tried {
		if has, err := hasRow(ctx, c.sql, c.table, e); has || err != nil {
			return has, err
		}
	}
	return false, nil
}

// samples picks up to four events whose rows are looked for in the table: the newest, and those at three quarters, a half and a quarter of
// the list. The newest alone would not do, because a restored backup lacks its row. The oldest events are avoided, because the databases of
// different tenants may have got the same first rows from a template.
//
// An event is of use only if its key has a uuid or a time. A plain number, such as 17, is the id of a row in every tenant's table.
func samples(t *outboxsql.Table, events []trace) (some []trace) {
	n := len(events)
	if n == 0 {
		return nil
	}
	for _, i := range slices.Compact([]int{n - 1, n * 3 / 4, n / 2, n / 4}) {
		if t.HasUUIDs() || strings.Contains(events[i].key, "@") { // otherwise every tenant has a row with this number
			some = append(some, events[i])
		}
	}
	return some
}

// absentKeys returns the keys of sampled events for which the table certainly has no row. It asks for all names in one statement, which
// saves hasRowOf one statement for each key. A key that is wrongly called absent would let a renamed source store its events again. So in
// any doubt, a key is not in the result.
func absentKeys(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, byName map[publishedName][]trace) (map[string]bool, error) {
	absent := map[string]bool{}
	var ids []string
	for _, events := range byName {
		for _, e := range samples(t, events) {
			if id := event.KeyID(e.key); outboxsql.IsListable(id) {
				absent[e.key] = true
				ids = append(ids, id)
			}
		}
	}
	if len(ids) == 0 {
		return nil, nil
	}
	if may, err := outboxsql.MayRead(ctx, sql, t.Name); !may || err != nil {
		return absent, err // hasRowOf finds no row without SELECT either, so the result is the same
	}

	present, err := outboxsql.KeysOf(ctx, sql, t, ids)
	if outboxsql.NotOfType(err) {
		return nil, nil
	}
	for _, key := range present {
		delete(absent, key)
	}
	return absent, err
}

// hasRow reports whether the table has the row from which an event was made. The row must have the event's key, must be selected by
// outboxes[].only, and must have the event's aggregate id if that is known. An id that does not fit the column's type is from another
// table, and is no error.
func hasRow(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, of trace) (bool, error) {
	row, err := outboxsql.One(ctx, sql, t.Spec, []byte(event.KeyID(of.key)), of.key)
	if outboxsql.NotOfType(err) {
		return false, nil
	}
	if err != nil || row.Values == nil || !row.Ours {
		return false, err
	}
	var found event.Event
	_ = row.Binding.Fill(&found, row.Values) // the key is filled in even if other columns give an error
	sameAggregate := of.aggregate == "" || of.aggregate == string(found.AggregateID)
	return string(found.Key) == of.key && sameAggregate, nil
}
