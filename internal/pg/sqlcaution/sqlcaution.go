// Package sqlcaution says what the SQL in a printed fix can do to the application.
package sqlcaution

import (
	"regexp"
	"strings"
)

// names matches quoted identifiers, which may look like keywords.
var names = regexp.MustCompile(`"[^"]*"`)

// IndexBlocksTypes is the caution for an index with an expression or a condition. PostgreSQL stores those with the types of their columns,
// and cannot always build the index again for another type.
const IndexBlocksTypes = "the index can make a change of its columns' types fail, as when an enum is replaced: drop the index before such a migration, and create it again afterwards"

// FullBlocksUpdates is the caution for REPLICA IDENTITY FULL on a table whose publications were not examined.
const FullBlocksUpdates = "UPDATE and DELETE then fail if a publication leaves out one of its columns, as with a column list or a virtual generated column"

var effects = []struct {
	statement *regexp.Regexp
	effect    string
}{
	{
		regexp.MustCompile(`ALTER TABLE [^;]*(SET LOGGED|bigint GENERATED ALWAYS AS IDENTITY| TYPE |ADD PRIMARY KEY|ADD UNIQUE|SET NOT NULL)`),
		"it blocks reads and writes while it goes through the whole table",
	},
	{regexp.MustCompile(`CREATE INDEX (ON|"")`), "it blocks writes while it builds the index"},
	{regexp.MustCompile(`CREATE INDEX [^;]*(hashtextextended\(| WHERE )`), IndexBlocksTypes},
	{regexp.MustCompile(`ADD PRIMARY KEY|ADD UNIQUE|SET NOT NULL(;|$)`), "it fails if a row breaks the new constraint, and later writes that break it will fail"},
	{regexp.MustCompile(`ALTER TABLE [^;]* ADD (COLUMN |[a-z"])`), "SELECT * and COPY get one more column, so a statement or trigger that passes on whole rows can fail"},
	{regexp.MustCompile(`ADD GENERATED ALWAYS`), "an INSERT directly into a partition or child table can then fail"},
	{regexp.MustCompile(`ADD GENERATED ALWAYS`), "a migration tool may drop a column that its schema does not have"},
	{regexp.MustCompile(`SET DEFAULT clock_timestamp\(\)`), "the column is then later than now(), so a constraint or trigger that compares it with another time can fail inserts"},
	{regexp.MustCompile(`DROP NOT NULL`), "an INSERT without the column then writes NULL, and fails if a partition, constraint or trigger needs a value"},
	{regexp.MustCompile(`SET LOGGED`), "if a publication has all tables or its schema, UPDATE and DELETE then need a replica identity"},
	{regexp.MustCompile(`ALTER COLUMN \S+ TYPE `), "the application gets the column in another type"},
	{regexp.MustCompile(`\bREVOKE [A-Z]`), "an application that relies on this privilege loses it"},
	{regexp.MustCompile(`ALTER ROLE .* BYPASSRLS`), "whoever uses this role then sees all rows, so the application must use another"},
	{regexp.MustCompile(`CREATE CONSTRAINT TRIGGER`), "the constraint trigger costs each insert some time, and TRUNCATE or ALTER TABLE fails in a transaction that has inserted into the table"},
	{regexp.MustCompile(`SET synchronous_standby_names`), "commits wait while the named standbys are down"},
}

// Of returns the caution for a text with SQL in it, or "" if it needs none.
func Of(fix string) string {
	fix = names.ReplaceAllString(fix, `""`)
	var all []string
	for _, e := range effects {
		if e.statement.MatchString(fix) {
			all = append(all, e.effect)
		}
	}
	if strings.Contains(fix, "ALTER TABLE ") && !strings.Contains(fix, "lock_timeout") {
		all = append(all, "set lock_timeout first, or the application waits with it for open transactions")
	}
	return strings.Join(all, "; ")
}

// Append returns a text with its caution, as a comment of SQL.
func Append(fix string) string {
	if caution := Of(fix); caution != "" {
		return fix + " -- caution: " + caution
	}
	return fix
}
