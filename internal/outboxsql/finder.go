package outboxsql

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Finder is a column by which verification can find new rows.
type Finder struct {
	Column string
	// Indexed means that an index begins with the column. Without one, only a table up to SmallTable may be read.
	Indexed bool
}

// Finders returns the columns by which new rows can be found, the best first: those that grow come before those that are only likely to,
// and of each kind those with an index come first.
func (t *Table) Finders(ctx context.Context, q Querier) ([]Finder, error) {
	const query = `SELECT a.attname::text FROM pg_index i
		JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am m ON m.oid = x.relam AND m.amname = 'btree'
		JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
		WHERE i.indrelid = (` + oidOfName + `) AND i.indisvalid AND i.indpred IS NULL`
	rows, _ := q.Query(ctx, query, t.Name) // CollectRows returns its error
	indexed, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, fmt.Errorf("read indexes of %s: %w", t.Name, err)
	}
	var finders []Finder
	for _, name := range append(t.Growing(), t.GrowingColumns()...) {
		f := Finder{Column: name, Indexed: slices.Contains(indexed, name)}
		if t.Has(name) && !slices.Contains(finders, f) {
			finders = append(finders, f)
		}
	}
	slices.SortStableFunc(finders, func(a, b Finder) int { return t.rank(b) - t.rank(a) })
	return finders, nil
}

func (t *Table) rank(f Finder) (rank int) {
	if t.GrowthOf(f.Column).Grows() {
		rank += 2
	}
	if f.Indexed {
		rank++
	}
	return rank
}
