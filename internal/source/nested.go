package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// CheckNested refuses to poll both a table and one that inherits from it, or is its partition, unless their filters keep them apart.
func (s *Source) CheckNested(ctx context.Context, sql *pgx.Conn) error {
	if !s.Polls() || len(s.Outboxes) < 2 {
		return nil
	}
	var names []string
	for _, o := range s.Outboxes {
		names = append(names, o.Table.Name)
	}
	query := `WITH outbox AS (SELECT c.oid, place::int - 1 AS i FROM unnest($1::text[]) WITH ORDINALITY AS named (name, place)
		JOIN pg_namespace n ON n.nspname = split_part(name, '.', 1) JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = substr(name, strpos(name, '.') + 1))
		SELECT parent.i, child.i FROM outbox parent, LATERAL (` + pgcatalog.Parts("parent.oid") + `) AS part JOIN outbox child ON child.oid = part.id
		WHERE child.i <> parent.i ORDER BY 1, 2`
	var parent, child int
	rows, _ := sql.Query(ctx, query, names) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&parent, &child}, func() error {
		if areApart(s.Outboxes[parent].Table.Only, s.Outboxes[child].Table.Only) {
			return nil
		}
		return &exitcode.Error{
			Code: exitcode.Usage,
			Err:  fmt.Errorf("poll outbox %s: it inherits from outbox %s, or is its partition, so its rows could be stored twice", names[child], names[parent]),
			Hint: fmt.Sprintf("remove %s from outboxes: polling %s includes its rows", names[child], names[parent]),
		}
	})
	return err
}

// areApart reports whether two filters have a column without a common value.
func areApart(a, b map[string][]string) bool {
	for column, values := range a {
		if b[column] != nil && !slices.ContainsFunc(values, func(v string) bool { return slices.Contains(b[column], v) }) {
			return true
		}
	}
	return false
}
