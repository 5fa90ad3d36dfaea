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

// mostListed is the highest bound of an integer that is turned into a list of values.
const mostListed = 100

var (
	comparison = regexp.MustCompile(`(?s)^(NOT )?\(?("(?:[^"]|"")+"|\w+)\)?(?:::text)?(?: (IS NOT TRUE|IS NOT NULL|IS \w+|<>|<=|[=<])(.*))?$`)
	literal    = regexp.MustCompile(`'((?:[^']|'')*)'|(?:^|[ \[(])(\d+|true|false)\b|"[^"]*"`)
	typeLength = regexp.MustCompile(`(::[a-z ]+)\(\d+\)`)
)

// literals returns the strings, integers and booleans in an SQL expression.
func literals(sql string) (values []string) {
	for _, m := range literal.FindAllStringSubmatch(typeLength.ReplaceAllString(sql, "$1"), -1) {
		if v := strings.ReplaceAll(m[1], "''", "'") + m[2]; v != "" {
			values = append(values, v)
		}
	}
	return values
}

// indexes returns the terms of each partial index. It leaves out the terms that it does not understand.
func (t *relation) indexes() (all [][]term) {
	if t.Predicates == "" {
		return nil
	}
	for _, predicate := range operands(t.Predicates, "\n") {
		var terms []term
		for _, part := range operands(strings.TrimSpace(predicate), " AND ") {
			if term, ok := t.alternatives(operands(part, " OR ")); ok {
				terms = append(terms, term)
			}
		}
		all = append(all, terms)
	}
	return all
}

// terms returns what the partial indexes require of a column.
func (t *relation) terms(c *column) []term {
	return slices.DeleteFunc(slices.Concat(t.indexes()...), func(t term) bool { return t.column != c })
}

// alternatives reads comparisons of one column that are joined by OR.
func (t *relation) alternatives(parts []string) (all term, ok bool) {
	for _, part := range parts {
		one := t.compared(part)
		if one.column == nil || len(one.values) == 0 || len(parts) > 1 && one.excludes || all.column != nil && all.column != one.column {
			return term{}, false
		}
		all = term{one.column, distinct(all.values, one.values), one.excludes}
	}
	return all, true
}

// compared reads one comparison, as PostgreSQL prints it.
func (t *relation) compared(sql string) term {
	m := comparison.FindStringSubmatch(sql)
	if m == nil {
		return term{}
	}
	name := m[2]
	if name[0] == '"' {
		name = strings.ReplaceAll(name[1:len(name)-1], `""`, `"`)
	}
	c, operator, values := t.column(name), m[3], literals(m[4])
	switch operator {
	case "":
		return term{column: c, values: []string{strconv.FormatBool(m[1] == "")}}
	case "IS NULL", "IS NOT NULL":
		return term{c, []string{event.Null}, operator != "IS NULL"}
	case "IS NOT TRUE":
		return term{column: c, values: []string{"false", event.Null}}
	case "IS TRUE", "IS FALSE":
		return term{column: c, values: []string{strings.ToLower(operator[len("IS "):])}}
	case "=", "<>":
		return term{c, values, operator == "<>"}
	}
	bound, err := strconv.Atoi(strings.TrimSpace(m[4]))
	if operator == "<=" {
		bound++
	}
	if err != nil || bound > mostListed || c == nil || !c.isInteger() {
		return term{}
	}
	return term{column: c, values: below(bound)}
}

// below returns the integers from 0 up to, but without, bound.
func below(bound int) (values []string) {
	for n := range bound {
		values = append(values, strconv.Itoa(n))
	}
	return values
}

// operands splits an expression at an operator outside parentheses and quotes. Parentheses around the whole are removed.
func operands(sql, operator string) (parts []string) {
	var quote byte
	depth, start, closed := 0, 0, -1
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
			if depth--; depth == 0 && closed < 0 {
				closed = i
			}
		case depth == 0 && i >= start && strings.HasPrefix(sql[i:], operator):
			parts, start = append(parts, sql[start:i]), i+len(operator)
		}
	}
	if closed > 0 && closed == len(sql)-1 && sql[0] == '(' {
		return operands(sql[1:closed], operator)
	}
	return append(parts, sql[start:])
}
