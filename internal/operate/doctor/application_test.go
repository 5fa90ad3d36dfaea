package doctor_test

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
)

// usedTable is a table as the application meets it.
type usedTable struct {
	Name, Columns, First string
	Constraints, Indexes int
	File                 uint32
	Partition            bool
}

// watchApplication returns a function that fails the test if the application no longer reads and writes its tables as it does now, or if the
// catalog shows an effect that the fix has not announced.
func (s *setup) watchApplication(problem doctor.Finding) (check func()) {
	before, uses := s.usedTables(), map[string]string{}
	for name, t := range before {
		uses[name] = s.use(t)
	}
	return func() {
		s.Helper()
		after := s.usedTables()
		for name, was := range before {
			announced := was.Partition && strings.Contains(problem.Caution, "directly into a partition")
			if got := s.use(was); got != uses[name] && !announced && !strings.Contains(uses[name], "ERROR") {
				s.Errorf("%+v has changed %s from %s to %s", problem.Fix, name, uses[name], got)
			}
			is, concurrently := after[name], strings.Contains(fmt.Sprint(problem.Fix), "CONCURRENTLY")
			for words, needed := range map[string]bool{
				"one more column": is.Columns != was.Columns,
				"constraint":      is.Columns == was.Columns && is.Constraints > was.Constraints,
				"blocks":          is.File != was.File || is.Indexes > was.Indexes && !concurrently,
			} {
				if needed && !strings.Contains(problem.Caution, words) {
					s.Errorf("the caution of %+v lacks %q: %s", problem.Fix, words, problem.Caution)
				}
			}
		}
	}
}

func (s *setup) asApplication(do func(context.Context, *pgx.Conn) error) {
	conn, err := s.pg.Connect(s.Context(), s.database())
	if err == nil {
		defer conn.Close(s.Context())
		err = do(s.Context(), conn)
	}
	if err != nil {
		s.Fatal(err)
	}
}

func (s *setup) usedTables() map[string]usedTable {
	all := map[string]usedTable{}
	s.asApplication(func(ctx context.Context, conn *pgx.Conn) error {
		rows, _ := conn.Query(ctx, `SELECT c.oid::regclass::text, string_agg(quote_ident(attname), ', ' ORDER BY attnum), min(quote_ident(attname)),
			count(*) FILTER (WHERE attnotnull) + (SELECT count(*) FROM pg_constraint WHERE conrelid = c.oid), (SELECT count(*) FROM pg_index WHERE indrelid = c.oid), relfilenode, relispartition
			FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped
			WHERE relkind IN ('r', 'p') AND relnamespace = to_regnamespace($1) GROUP BY c.oid, relfilenode, relispartition`, s.get("source.name"))
		tables, err := pgx.CollectRows(rows, pgx.RowToStructByPos[usedTable])
		for _, t := range tables {
			all[t.Name] = t
		}
		return err
	})
	return all
}

// use reads a table, takes its rows out, and writes them back. It returns what it has read, and any error. Nothing is committed.
func (s *setup) use(t usedTable) (seen string) {
	s.asApplication(func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, fmt.Sprintf(`BEGIN; SET LOCAL lock_timeout = '5s'; UPDATE %[1]s SET %[3]s = DEFAULT WHERE random() < 0;
			WITH old AS (DELETE FROM %[1]s RETURNING %[2]s) INSERT INTO %[1]s (%[2]s) OVERRIDING SYSTEM VALUE TABLE old`, t.Name, t.Columns, t.First))
		if err == nil {
			err = conn.QueryRow(ctx, fmt.Sprintf("SELECT concat(count(*), ' rows ', sum(hashtext(r::text))) FROM (SELECT %s FROM %s) r", t.Columns, t.Name)).Scan(&seen)
		}
		seen = fmt.Sprint(seen, " ", err)
		_, err = conn.Exec(ctx, "ROLLBACK")
		return err
	})
	return seen
}
