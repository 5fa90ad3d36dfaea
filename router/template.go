package router

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/event"
)

// element is a part of a subject template: literal text, or a token.
type element struct {
	token token
	// text is the text of a literal, or the name of a column.
	text string
	// dots is set if the dots of the value separate tokens.
	dots bool
	// orType is set if the event type replaces a column that is NULL or empty.
	orType bool
	// modulo is the number of partitions.
	modulo uint64
	// value is the value of a keyColumn in the current message.
	value []byte
}

type token uint8

const (
	literal token = iota
	aggregateType
	aggregateID
	eventType
	routingKey
	h3Cells
	partition
	column
	keyColumn // a column in the subject of a published table, by its name in the change's key
)

// vocabulary lists the tokens, in the order in which errors name them.
var vocabulary = []struct {
	name  string
	token token
	// feature is set if only an outbox of kind feature may use the token.
	feature bool
}{
	{"aggregate_type", aggregateType, false},
	{"aggregate_id", aggregateID, false},
	{"event_type", eventType, false},
	{"partition:N", partition, false},
	{"column:Name", column, false},
	{"topic:Name", column, false},
	{"collection", aggregateType, true},
	{"feature_id", aggregateID, true},
	{"routing_key", routingKey, true},
	{"h3", h3Cells, true},
}

const (
	partitionPrefix = "partition:"
	columnPrefix    = "column:"
	topicPrefix     = "topic:"
	dotsSuffix      = "..."
	maxPartitions   = 1 << 20
	maxColumnName   = 63
)

// Columns returns the columns that a subject template names, each once. Those of an outbox belong in event.Table.Carried. It does not
// validate the template: New does.
func Columns(template string) []string {
	var columns []string
	template = strings.ReplaceAll(template, "{"+topicPrefix, "{"+columnPrefix)
	for _, rest := range strings.Split(template, "{"+columnPrefix)[1:] {
		name, _, closed := strings.Cut(rest, "}")
		name = strings.TrimSuffix(name, dotsSuffix)
		if closed && name != "" && !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
	}
	return columns
}

// parseSubject parses the subject template of an outbox or a published table.
func parseSubject(s string, t *event.Table) ([]element, error) {
	if !t.Changes {
		return parseTemplate(s, t.Kind)
	}
	elements, err := parseTemplate(strings.NewReplacer("{table}", "{aggregate_type}", "{table...}", "{aggregate_type...}").Replace(s), t.Kind)
	if err != nil {
		return nil, err
	}
	first := true // in the subject's first token
	for i, e := range elements {
		switch {
		case e.token == literal:
			first = first && !strings.Contains(e.text, ".")
		case e.token != column:
		case e.orType:
			return nil, errors.New("{topic:Name} is only for an outbox; write {column:Name}")
		case e.dots:
			return nil, errors.New("a column of a table is always one token; write {column:Name} without the dots")
		case first:
			return nil, errors.New("a column of a table cannot be in the first token; begin with a prefix, as in table.piers.{column:tenant}")
		default:
			elements[i].token = keyColumn
		}
	}
	return elements, nil
}

// parseTemplate parses a subject template for an outbox of this kind.
func parseTemplate(s string, kind event.Kind) ([]element, error) {
	var elements []element
	for rest := s; rest != ""; {
		text, after, opened := strings.Cut(rest, "{")
		if strings.Contains(text, "}") {
			return nil, errors.New("a } without a { before it")
		}
		if text != "" {
			elements = append(elements, element{text: text})
		}
		if !opened {
			break
		}
		name, after, closed := strings.Cut(after, "}")
		if !closed {
			return nil, fmt.Errorf("the { before %q is not closed", name)
		}
		name, dots := strings.CutSuffix(name, dotsSuffix)
		e, err := parseToken(name, kind)
		if err != nil {
			return nil, err
		}
		e.dots = dots
		if dots && (e.token == partition || e.token == h3Cells) {
			return nil, fmt.Errorf("token {%s...} has no dots to keep; write {%s}", name, name)
		}
		elements = append(elements, e)
		rest = after
	}
	return elements, checkTemplate(elements)
}

func parseToken(name string, kind event.Kind) (element, error) {
	if orType := strings.HasPrefix(name, topicPrefix); orType || strings.HasPrefix(name, columnPrefix) {
		_, text, _ := strings.Cut(name, ":")
		if text == "" || len(text) > maxColumnName || strings.Contains(text, "{") {
			return element{}, fmt.Errorf("token {%s}: want the name of a column as it is stored, as in {column:topic}", name)
		}
		return element{token: column, text: text, orType: orType}, nil
	}
	if count, ok := strings.CutPrefix(name, partitionPrefix); ok {
		n, err := strconv.ParseUint(count, 10, 64)
		if err != nil || n < 1 || n > maxPartitions {
			return element{}, fmt.Errorf("token {%s}: want a number of partitions from 1 to %d, as in {partition:16}", name, maxPartitions)
		}
		return element{token: partition, modulo: n}, nil
	}
	for _, v := range vocabulary {
		switch {
		case v.name != name || v.token == partition:
		case v.feature && kind != event.KindFeature:
			return element{}, fmt.Errorf("token {%s} is only for an outbox of kind feature; use one of %s", name, tokenList(kind))
		default:
			return element{token: v.token}, nil
		}
	}
	return element{}, fmt.Errorf("unknown token {%s}; did you mean {%s}? Available: %s", name, nearest(name, kind), tokenList(kind))
}

// checkTemplate checks the subject as a whole, with one plain token in place of each value.
func checkTemplate(elements []element) error {
	probe := render(elements, func(element) string { return "x" })
	switch {
	case probe == "":
		return errors.New("it is empty; name at least a prefix, as in orders.{aggregate_id}")
	case strings.HasPrefix(probe, ".") || strings.HasSuffix(probe, ".") || strings.Contains(probe, ".."):
		return errors.New("empty token: leading, trailing or double dot")
	case strings.HasPrefix(probe, "$") || strings.HasPrefix(probe, "_INBOX."):
		return errors.New("subjects that begin with $ or _INBOX belong to the server; choose another prefix")
	}
	for _, r := range probe {
		if notLiteral(r) {
			return fmt.Errorf("%q is not allowed in a subject", r)
		}
	}
	return checkH3(elements)
}

func notLiteral(r rune) bool {
	return r == ' ' || r == '*' || r == '>' || unicode.IsControl(r) || r == unicode.ReplacementChar
}

// checkH3 checks that no other text touches {h3}: there is a dot, or the end of the subject, on each side. Otherwise
// areas could not be subscribed to.
func checkH3(elements []element) error {
	for i, e := range elements {
		if e.token != h3Cells {
			continue
		}
		beginsToken := i == 0 || elements[i-1].endsWithDot()
		endsToken := i == len(elements)-1 || elements[i+1].beginsWithDot()
		if !beginsToken || !endsToken {
			return errors.New("{h3} expands to several tokens: put a dot before and after it")
		}
	}
	return nil
}

func (e *element) beginsWithDot() bool { return e.token == literal && strings.HasPrefix(e.text, ".") }

func (e *element) endsWithDot() bool { return e.token == literal && strings.HasSuffix(e.text, ".") }

func render(elements []element, value func(element) string) string {
	var b strings.Builder
	for _, e := range elements {
		if e.token == literal {
			b.WriteString(e.text)
		} else {
			b.WriteString(value(e))
		}
	}
	return b.String()
}

// filter returns the wildcard subject that covers every subject of the template.
func filter(elements []element, resolution int) string {
	wild := render(elements, func(e element) string {
		if e.dots {
			return ">"
		}
		if e.token == h3Cells {
			return "*" + strings.Repeat(".*", resolution)
		}
		return "*"
	})
	tokens := strings.Split(wild, ".")
	for i, t := range tokens {
		if strings.Contains(t, ">") {
			return strings.Join(append(tokens[:i], ">"), ".")
		}
		if strings.Contains(t, "*") {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}
