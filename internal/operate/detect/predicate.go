package detect

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// term is a part of the condition of a partial index: a column has one of some values, or none of them.
type term struct {
	column   *column
	values   []string // event.Null for NULL
	excludes bool
}

// isUnset reports whether the term selects the rows in which a time or a flag is not set.
func (t term) isUnset() bool {
	return !t.excludes && every(t.values, func(v string) bool { return v == event.Null || v == "false" })
}

// selects reports whether the term lists a value as one that a row may have.
func (t term) selects(value string) bool { return !t.excludes && slices.Contains(t.values, value) }

func (t term) equals(u term) bool {
	return t.column == u.column && t.excludes == u.excludes && slices.Equal(t.values, u.values)
}

// selectsValue reports whether one of the terms selects a value.
func selectsValue(terms []term, value string) bool {
	return slices.ContainsFunc(terms, func(t term) bool { return t.selects(value) })
}

// mostListed is the highest bound of an integer that is turned into a list of values.
const mostListed = 100

var (
	comparison = regexp.MustCompile(`(?s)^(NOT )?\(?("(?:[^"]|"")+"|\w+)\)?(?:::text)?(?: (IS NOT TRUE|IS NOT NULL|IS \w+|<>|<=|[=<])(.*))?$`)
	literal    = regexp.MustCompile(`'((?:[^']|'')*)'|(?:^|[ \[(])(\d+|true|false)\b|"[^"]*"`)
	typeLength = regexp.MustCompile(`(::[a-z ]+)\(\d+\)`)
)

// literals returns the strings, integers and booleans in an SQL expression. It leaves out empty strings, and returns nil if there are no values.
func literals(sql string) (values []string) {
	for _, m := range literal.FindAllStringSubmatch(typeLength.ReplaceAllString(sql, "$1"), -1) {
		if v := strings.ReplaceAll(m[1], "''", "'") + m[2]; v != "" {
			values = append(values, v)
		}
	}
	return values
}

// indexes returns the terms of each partial index. It leaves out the terms that it does not understand.
// So an index may select fewer rows than its terms say, and its list may be empty.
func (r *relation) indexes() (all [][]term) {
	if r.Predicates == "" {
		return nil
	}
	for _, predicate := range operands(r.Predicates, "\n") {
		var terms []term
		for _, part := range operands(strings.TrimSpace(predicate), " AND ") {
			if term, ok := r.alternatives(operands(part, " OR ")); ok {
				terms = append(terms, term)
			}
		}
		all = append(all, terms)
	}
	return all
}

// terms returns what the partial indexes require of a column.
func (r *relation) terms(c *column) []term {
	return those(slices.Concat(r.indexes()...), func(t term) bool { return t.column == c })
}

// alternatives reads comparisons of one column that are joined by OR. ok is false if they do not make one term.
func (r *relation) alternatives(parts []string) (all term, ok bool) {
	for _, part := range parts {
		one := r.compared(part)
		if one.column == nil || len(one.values) == 0 { // it is not understood
			return term{}, false
		}
		if one.excludes && len(parts) > 1 { // a <> 1 OR a IS NULL
			return term{}, false
		}
		if all.column != nil && all.column != one.column { // a = 1 OR b = 1
			return term{}, false
		}
		all = term{one.column, distinct(all.values, one.values), one.excludes}
	}
	return all, true
}

// compared reads one comparison, as PostgreSQL prints it. The term has no column if it is not understood.
func (r *relation) compared(sql string) term {
	m := comparison.FindStringSubmatch(sql)
	if m == nil {
		return term{}
	}
	c := r.column(unquoted(m[2]))
	if c == nil {
		return term{}
	}

	negated := m[1] != ""
	operator, operand := m[3], m[4]
	switch operator {
	case "": // a boolean by itself
		return term{column: c, values: []string{strconv.FormatBool(!negated)}}
	case "IS TRUE":
		return term{column: c, values: []string{"true"}}
	case "IS FALSE":
		return term{column: c, values: []string{"false"}}
	case "IS NOT TRUE":
		return term{column: c, values: []string{"false", event.Null}}
	case "IS NULL":
		return term{column: c, values: []string{event.Null}}
	case "IS NOT NULL":
		return term{column: c, values: []string{event.Null}, excludes: true}
	case "=":
		return term{column: c, values: literals(operand)}
	case "<>":
		return term{column: c, values: literals(operand), excludes: true}
	}
	return bounded(c, operator, operand)
}

// bounded reads a comparison such as attempts < 5 as a list of values.
// The list begins at 0. The term has no column if the column or the bound is no integer, or if the list would be longer than mostListed.
func bounded(c *column, operator, operand string) term {
	bound, err := strconv.Atoi(strings.TrimSpace(operand))
	if operator == "<=" {
		bound++
	}
	if err != nil || bound > mostListed || !c.isInteger() {
		return term{}
	}
	return term{column: c, values: below(bound)}
}

// unquoted returns the name that an SQL identifier stands for.
func unquoted(identifier string) string {
	if identifier[0] != '"' {
		return identifier
	}
	return strings.ReplaceAll(identifier[1:len(identifier)-1], `""`, `"`)
}

// operands splits an expression at an operator outside parentheses and quotes. Parentheses around the whole are removed.
// There is at least one part. Each keeps its own parentheses, which the next call on that part removes.
func operands(sql, operator string) (parts []string) {
	var (
		quote  byte // the one that is open; 0: none
		depth  int  // of parentheses
		start  int  // of the current part
		closed = -1 // where the first parenthesis ends
	)
	for i := range len(sql) {
		switch c := sql[i]; {
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '\'' || c == '"':
			quote = c
		case c == '(':
			depth++
		case c == ')':
			depth--
			if depth == 0 && closed < 0 {
				closed = i
			}
		case depth == 0 && i >= start && strings.HasPrefix(sql[i:], operator):
			parts = append(parts, sql[start:i])
			start = i + len(operator)
		}
	}

	if strings.HasPrefix(sql, "(") && closed == len(sql)-1 {
		return operands(sql[1:closed], operator)
	}
	return append(parts, sql[start:])
}
