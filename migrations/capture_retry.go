package migrations

import (
	_ "embed" // for the SQL
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

var (
	//go:embed capture_retry.sql
	retrySQL string
	//go:embed capture_write.sql
	writeSQL string
)

// moving is the problem of rows that were deleted from a default partition. They hold up no later change, because each gets its event only
// if the table lacks its key at the retry.
const moving = "'it has left the default partition, perhaps for a new one; the bridge looks again'"

// waitingEvents returns the statement that writes the events of a waiting change w, and the columns that it reads.
func (s *captureScript) waitingEvents() (sql string, columns []string) {
	sql = s.events(source{"", "w.relation", "(SELECT w.old_row AS whole WHERE w.old_row IS NOT NULL)", "(SELECT w.new_row AS whole WHERE w.new_row IS NOT NULL)", waited},
		func(name string) string {
			if !slices.Contains(columns, name) {
				columns = append(columns, name)
			}
			return "(r.whole ->> " + pgquote.Literal(name) + ")::" + s.table.column(name).Type
		})
	return sql, columns
}

// fillWaiting completes a block that writes waiting changes.
func (s *captureScript) fillWaiting(block string) string {
	events, columns := s.waitingEvents()
	var names, types []string
	for _, name := range columns {
		names, types = append(names, pgquote.Literal(name)), append(types, pgquote.Literal(s.table.column(name).Type))
	}
	return strings.NewReplacer("{moving}", moving, "{remains}", s.hasOldKey(s.table.ident()), "{waits}", s.table.waitingCondition(), "{names}", strings.Join(names, ", "), "{types}", strings.Join(types, ", "),
		"{events}", events, "{function}", pgquote.Literal(s.table.functionName()+"()"),
	).Replace(strings.Replace(block, "{write}\n", writeSQL, 1))
}

// hasOldKey returns the condition that some rows have the key that a waiting change w had before.
func (s *captureScript) hasOldKey(rows string) string {
	var match []string
	for _, name := range s.table.key() {
		c := s.table.column(name)
		match = append(match, direct(name)+" "+c.Equals+" (w.old_row ->> "+pgquote.Literal(name)+")::"+c.Type)
	}
	return "EXISTS (SELECT FROM " + rows + " AS r WHERE " + strings.Join(match, " AND ") + ")"
}

// createRetry returns the SQL for the function that triggers and bridge call to write waiting changes. It overloads the name of the trigger
// function. Any role may call it: it writes only what the triggers would have written.
func (s *captureScript) createRetry() string {
	function := s.table.functionName() + "(integer)"
	return "CREATE OR REPLACE FUNCTION " + function + " RETURNS integer\n" +
		"LANGUAGE plpgsql SECURITY DEFINER SET lock_timeout = '100ms' SET " + strings.Join(captureSettings, " SET ") +
		" AS " + pgquote.Dollar("retry", s.fillWaiting(retrySQL)) + ";\n" +
		"GRANT EXECUTE ON FUNCTION " + function + " TO PUBLIC;\n" +
		"ALTER FUNCTION " + function + " OWNER TO " + pgquote.Ident(s.table.owner) + ";\n"
}

// keysOfTold returns the names of the key's columns in a changed row told, the SQL that reads them from a row r under these names, and the
// conditions that r has the key of told.
func (s *captureScript) keysOfTold() (keys, read, match []string) {
	for i, name := range s.table.key() {
		key := fmt.Sprint("k", i)
		keys, read = append(keys, key), append(read, direct(name)+" AS "+key)
		match = append(match, direct(name)+" "+s.table.column(name).Equals+" told."+key)
	}
	return keys, read, match
}

// lookForDifferences returns the statement that sets the variable differs to false if corrections would find nothing. It has no join, because
// a plan for one row is later used for many.
func (s *captureScript) lookForDifferences() string {
	_, read, match := s.keysOfTold()
	keys := "SELECT " + strings.Join(read, ", ")
	inTable := " FROM " + s.table.ident() + " AS r WHERE " + strings.Join(match, " AND ") + " AND age(r.xmin) <= 0 LIMIT 1)"
	changed := "EXISTS (SELECT FROM (" + keys + ", coalesce(r.*) AS whole FROM new_rows AS r) AS told WHERE (SELECT coalesce(r.*) *= told.whole" + inTable + " IS NOT TRUE)"
	remains := func(except string) string {
		return "EXISTS (SELECT FROM (" + keys + " FROM old_rows AS r" + except + ") AS told WHERE (SELECT true" + inTable + ")"
	}
	return strings.Join([]string{
		"IF TG_OP = 'INSERT' THEN",
		"    differs := " + changed + ";",
		"ELSIF TG_OP = 'UPDATE' THEN",
		"    differs := " + changed,
		"        OR " + remains(" EXCEPT "+keys+" FROM new_rows AS r") + ";",
		"ELSE",
		"    differs := " + remains("") + ";",
		"END IF;",
	}, "\n                ")
}

// corrections returns an expression for the statement that compares what a trigger has told with the table, and adds each difference to the
// waiting changes. The test of xmin leaves out rows that only the snapshot of a REPEATABLE READ transaction still has.
func (s *captureScript) corrections() string {
	keys, read, match := s.keysOfTold()
	var fields []string
	_, columns := s.waitingEvents()
	for _, name := range columns {
		fields = append(fields, pgquote.Literal(name), direct(name)+"::text")
	}

	key, whole := strings.Join(keys, ", "), "jsonb_object(ARRAY["+strings.Join(fields, ", ")+"]) AS whole"
	side := func(unless, rest string) string {
		return "CASE WHEN TG_OP <> '" + unless + "' THEN " + pgquote.Literal("SELECT "+strings.Join(read, ", ")+", "+rest) + " END"
	}
	return strings.Join([]string{
		pgquote.Literal("INSERT INTO " + uncaptured + " (relation, problem, event_type, old_row, new_row) SELECT $1, $2, $3, told.whole, actual.whole FROM (SELECT DISTINCT ON (" + key + ") * FROM ("),
		"concat_ws(' UNION ALL ', " + side("INSERT", "0 AS at, NULL::jsonb AS whole FROM old_rows AS r") + ", " +
			side("DELETE", "row_number() OVER () AS at, "+whole+" FROM new_rows AS r") + ")",
		pgquote.Literal(") AS u ORDER BY "+key+", at DESC) AS told LEFT JOIN LATERAL (SELECT "+whole+" FROM ") + " || captured",
		pgquote.Literal(" AS r WHERE " + strings.Join(match, " AND ") + " AND age(r.xmin) <= 0 LIMIT 1) AS actual ON true WHERE told.whole IS DISTINCT FROM actual.whole"),
	}, "\n                 || ")
}
