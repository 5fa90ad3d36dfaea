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
	if may, err := c.table.MayRead(ctx, c.sql); !may || err != nil {
		return false, err
	}
	for _, e := range tried {
		if has, err := hasRow(ctx, c.sql, c.table, e); has || err != nil {
			return has, err
		}
	}
	return false, nil
}

// samples returns the events whose rows are looked for in a table. These are a few, because a backup lacks the newest rows. It leaves out
// the oldest, which tenants may have from a common template.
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

// absentKeys looks for the samples of many names in one statement, and returns the keys that hasRow need not try. A key that is wrongly
// absent would let a renamed source store its events again, so a key is left out in any doubt.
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
	if may, err := t.MayRead(ctx, sql); !may || err != nil {
		return absent, err // hasRowOf would not look either
	}

	present, err := t.KeysOf(ctx, sql, ids)
	if outboxsql.NotOfType(err) {
		return nil, nil
	}
	for _, key := range present {
		delete(absent, key)
	}
	return absent, err
}

// hasRow reports whether the table has a row within outboxes[].only with the key of an event, and with its aggregate if that is known. An id that
// does not fit the column's type is of another table, and no error.
func hasRow(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, of trace) (bool, error) {
	row, err := outboxsql.One(ctx, sql, t.Spec, []byte(event.KeyID(of.key)), of.key)
	if outboxsql.NotOfType(err) {
		return false, nil
	}
	if err != nil || row.Values == nil || !row.Ours {
		return false, err
	}
	var found event.Event
	_ = row.Binding.Fill(&found, row.Values) // the key is filled in any case
	sameAggregate := of.aggregate == "" || of.aggregate == string(found.AggregateID)
	return string(found.Key) == of.key && sameAggregate, nil
}
