package missing

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// MostKeys is how many rows Keys holds at most.
const MostKeys = 100_000

// Keys holds the keys (event.AppendKey) of some rows of a table, each with a label. It is a comparison in memory, for few rows.
type Keys struct {
	// Labels holds the label of each row, by its key.
	Labels map[string]string
	// Incomplete holds the labels that had more rows than fit.
	Incomplete map[string]bool
}

// Read adds the rows that meet a condition, unless they have a label already. tx must have the settings outboxsql.AsReplicated.
// Rows without an id are left out. Rows beyond MostKeys are no error: they set Incomplete for the label, which must not be "".
func (k *Keys) Read(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, where, label string) error {
	if where == "false" {
		return nil
	}
	if k.Labels == nil {
		k.Labels, k.Incomplete = map[string]string{}, map[string]bool{}
	}
	read := 0
	sql := fmt.Sprint("SELECT ", t.Key(), t.From(), " WHERE ", outboxsql.And(where, t.ID()+" IS NOT NULL"), " LIMIT ", MostKeys+1)
	return outboxsql.Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
		key := string(t.Binding.AppendKey(nil, row[0].Data, row[1].Data))
		read++
		if read > MostKeys || len(k.Labels) >= MostKeys {
			k.Incomplete[label] = true
		} else if k.Labels[key] == "" {
			k.Labels[key] = label
		}
		return nil
	})
}

// Count returns how many rows have a label.
func (k *Keys) Count(label string) (n int) {
	for _, has := range k.Labels {
		if has == label {
			n++
		}
	}
	return n
}

// Sought holds the rows of a table that DropStored looks for, and the record of how their message ids were made.
type Sought struct {
	Keys *Keys
	As   PublishedAs
}

// DropStored removes the rows that have a message in a stream, also from before created_at was mapped. It reads the stream once for all tables,
// by whose names byTable is, and stops when no row is left.
func DropStored(ctx context.Context, st *publish.Stream, source string, byTable map[string]Sought) error {
	search := Search[string]{Source: source, Unfound: map[string]map[string]string{}, CountsRedeliveries: true}
	redated := map[[2]string]string{} // the keys, by their table and by what they were without a time
	for table, s := range byTable {
		search.Unfound[table] = s.Keys.Labels
		for key := range s.Keys.Labels {
			if s.As.isRedated(key) {
				redated[[2]string{table, undated(key)}] = key
			}
		}
	}
	search.Name = func(table, key string) string { return cmp.Or(redated[[2]string{table, key}], key) }
	return search.ReadAll(ctx, st)
}

// IDs returns the ids of the rows that have a label.
func (k *Keys) IDs(label string) (ids []string) {
	for key, has := range k.Labels {
		if has == label {
			ids = append(ids, event.KeyID(key))
		}
	}
	return ids
}
