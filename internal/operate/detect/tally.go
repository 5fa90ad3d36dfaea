package detect

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// group is the sampled rows that have one value.
type group struct {
	value  string // event.Null for NULL
	rows   int
	timed  int // rows that have a time of publication
	failed int // rows that show an error or a retry
	clean  int // rows that have that time, and show none
}

// hasSent reports whether a row has a time of publication, and shows no failure.
func (g group) hasSent() bool { return g.clean > 0 }

// hasUntimed reports whether a row lacks a time of publication.
func (g group) hasUntimed() bool { return g.timed < g.rows }

// tally groups the sampled rows that meet a condition by an expression, the most frequent first. at is the time of publication, or nil.
// by and where are SQL in which the table is t. where is applied after the sample is taken. Without at, timed and clean are 0.
//
// The result is bounded: only the documentRows largest groups are returned. Values are cut to 200 characters before they are grouped,
// so longer ones with the same beginning share a group. That 200 is a length, and independent of documentRows.
type tally func(by, where string, at *column) []group

// tally returns a tally whose sample is labelRows rows: the newest if the table has a unique counter, and otherwise any.
// Each call runs a query with ctx and conn. A failure sets r.readErr, and all later calls return no groups.
func (r *relation) tally(ctx context.Context, conn *pgx.Conn) tally {
	rows := "SELECT * FROM " + outboxsql.Quote(r.Name)
	if c := r.find(func(c *column) bool { return c.isCounter() && c.Unique }); c != nil {
		rows += " AS t ORDER BY " + outboxsql.Column(c.Name) + " DESC"
	}
	return func(by, where string, at *column) (groups []group) {
		if r.readErr != nil {
			return nil
		}
		sql := fmt.Sprintf(`SELECT v, count(*), count(*) FILTER (WHERE timed), count(*) FILTER (WHERE failed), count(*) FILTER (WHERE timed AND NOT failed)
 FROM (SELECT left((%s)::text, 200) AS v, %s IS NOT NULL AS timed, (%s) IS TRUE AS failed FROM (%s LIMIT %d) AS t WHERE %s) AS s
 GROUP BY v ORDER BY 2 DESC, v LIMIT %d`, by, outboxsql.Column(at.name()), r.failed(), rows, labelRows, where, documentRows)
		r.readErr = readRows(ctx, conn, sql, func(row decoder.Tuple) {
			g := group{value: event.Null}
			if row[0].Data != nil {
				g.value = string(row[0].Data)
			}
			for i, n := range []*int{&g.rows, &g.timed, &g.failed, &g.clean} { // in the order of the select list
				*n, _ = strconv.Atoi(string(row[i+1].Data)) // a count
			}
			groups = append(groups, g)
		})
		return groups
	}
}

// failed returns the condition that a row shows a failed attempt.
// It can be NULL, and has no parentheses around its ORs, so write (…) IS TRUE or (…) IS NOT TRUE.
func (r *relation) failed() string {
	signs := []string{"false"}
	for _, c := range r.columns {
		if c.matches(limitName) {
			continue
		}

		sql := outboxsql.Column(c.Name)
		countsFailures := c.matches(errorName) || strings.Contains(c.folded, "retr")
		mayDescribe := c.isText() || c.isJSON() || c.isUnsetTime()
		switch {
		case c.isInteger() && countsFailures: // error_count or retries
			signs = append(signs, sql+" > 0")
		case c.countsAttempts(): // the first attempt may be counted
			signs = append(signs, sql+" > 1")
		case mayDescribe && c.matches(errorName): // last_error or failed_at
			signs = append(signs, sql+"::text NOT IN ('', 'null', '{}', '[]')")
		}
	}
	return strings.Join(signs, " OR ")
}

// total returns the sampled rows that meet a condition, as one group. at is the time of publication, or nil.
func (counts tally) total(where string, at *column) group {
	if groups := counts("1", where, at); len(groups) > 0 {
		return groups[0]
	}
	return group{}
}

// count returns the number of sampled rows that meet a condition. It is also 0 if the rows cannot be read.
func (counts tally) count(where string) int { return counts.total(where, nil).rows }

// readRows runs a query with a time limit, in a transaction that cannot write.
func readRows(ctx context.Context, conn *pgx.Conn, sql string, each func(decoder.Tuple)) error {
	return evidence.ReadRows(ctx, conn, `SET LOCAL statement_timeout = '5s'; SET LOCAL bytea_output = hex`, sql, each)
}

// isOneOf returns the condition that a column has one of some values.
func isOneOf(c *column, values []string) string {
	terms := []string{"false"}
	for _, v := range values {
		if v == event.Null {
			terms = append(terms, outboxsql.Column(c.Name)+" IS NULL")
		} else {
			terms = append(terms, pgcompare.Base(outboxsql.Column(c.Name))+" = "+outboxsql.Literal(v))
		}
	}
	return "(" + strings.Join(terms, " OR ") + ")"
}

// isNoneOf returns the opposite of isOneOf, which also holds where that is NULL.
func isNoneOf(c *column, values []string) string { return isOneOf(c, values) + " IS NOT TRUE" }

// isSet returns the condition that a time or a flag is set.
func isSet(c *column) string {
	if c.isBool() {
		return outboxsql.Column(c.Name) + " IS TRUE"
	}
	return outboxsql.Column(c.Name) + " IS NOT NULL"
}

// rowsHave returns "1 row has", or the like.
func rowsHave(n int) string {
	if n == 0 {
		return "no row has"
	}
	return units.Count(n, "row has", "rows have")
}
