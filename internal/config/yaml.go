package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Limits of a YAML document. Decoding compares each key of a group with every other one.
const (
	maxNodes     = 100_000 // keys and values, with aliases expanded
	maxDepth     = 32
	maxGroupKeys = 100
	maxItems     = 10_000
)

var (
	leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([1-9][0-9_]+)$`)
	thousands    = regexp.MustCompile(`^[1-9][0-9]{0,2}\.000$`)
	tabIndent    = regexp.MustCompile(`(?m)^[ -]*[\t\x{a0}][ \t]*[^\s#]`)
)

const noBreakSpace = "a no-break space (U+00A0), as copied from a web page, where YAML needs a space"

// outline is what a YAML document says beyond its values.
type outline struct {
	lines  map[string]int // of every key and list item
	doubts []Problem      // of values that may be misread; without their origin
	open   []string       // the keys that have the tag of a question
	nodes  int
}

// read notes the lines in n, checks the limits, and lets readValue correct each node.
func (o *outline) read(path string, n *yaml.Node, depth int) error {
	o.nodes += len(n.Content)
	if err := o.checkLimits(n, depth); err != nil {
		return err
	}
	if n.Kind == yaml.AliasNode {
		return o.read(path, n.Alias, depth+1)
	}
	if err := o.readValue(path, n, depth); err != nil {
		return err
	}

	if n.Kind == yaml.MappingNode {
		return o.readGroup(path, n, depth)
	}
	for i, item := range n.Content {
		child := fmt.Sprintf("%s[%d]", path, i)
		o.lines[child] = item.Line
		if err := o.read(child, item, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (o *outline) checkLimits(n *yaml.Node, depth int) error {
	switch {
	case o.nodes > maxNodes:
		return fmt.Errorf("has more than the limit of %d keys and values", maxNodes)
	case depth > maxDepth:
		return fmt.Errorf("line %d: is nested deeper than the limit of %d levels", n.Line, maxDepth)
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxGroupKeys:
		return fmt.Errorf("line %d: a group has more than the limit of %d keys", n.Line, maxGroupKeys)
	case len(n.Content) > maxItems:
		return fmt.Errorf("line %d: a list has more than the limit of %d items", n.Line, maxItems)
	}
	return nil
}

// readValue refuses, corrects or doubts a value that YAML reads differently from what its writer most likely meant.
// It corrects n in place, before the document is decoded. The first case that fits decides. depth is 1 for the value of a top-level key.
func (o *outline) readValue(path string, n *yaml.Node, depth int) error {
	isNull := n.Tag == "!!null"
	isPlain := n.Style == 0 // without quotes, brackets or a tag
	isScalar := n.Kind == yaml.ScalarNode
	hasOwnTag := n.Style == yaml.TaggedStyle && !strings.HasPrefix(n.Tag, "!!")

	switch {
	case n.Tag == questionTag:
		o.open = append(o.open, path)
		n.Tag, n.Value = "!!null", ""
	case isOmitted(n) && onlyPath.MatchString(path): // as billing in {queue: orders, billing}, which must not select NULL
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
	case isNull && !isOmitted(n) && withoutIndex(path) == pending:
		o.doubt(path, "is null, which is read as if the key was missing", "write [null] for NULL, or remove the key")

	case isScalar && hasOwnTag && n.Value == "":
		return fmt.Errorf("line %d: a value that begins with ! needs quotes", n.Line)
	case isPlain && depth == 1 && strings.Contains(n.Value, ":\u00a0"):
		return errors.New("has " + noBreakSpace)

	case isScalar && !isNull && isLiteral(path):
		n.Tag = "!!str"
		if isPlain && strings.Contains(n.Value, ",") && listItem.MatchString(path) {
			o.doubt(path, oneValue, "write each value after a dash of its own; put one value with a comma in quotes")
		}
	case n.Tag == "!!int" && leadingZeros.MatchString(n.Value):
		n.Value = leadingZeros.ReplaceAllString(n.Value, "$1$2")
		o.doubt(path, "has a leading zero, and is read as decimal, not as octal", "remove the zero")
	case n.Tag == "!!float" && thousands.MatchString(n.Value):
		o.doubt(path, "has a dot, which is read as a decimal point, not as a separator of thousands", "use digits only")
	}
	return nil
}

// readGroup checks the keys of a YAML mapping, notes their lines, and reads their values.
func (o *outline) readGroup(path string, group *yaml.Node, depth int) error {
	for i := 0; i < len(group.Content); i += 2 {
		key, value := group.Content[i], group.Content[i+1]
		if len(key.Content) > 0 {
			return fmt.Errorf("line %d: a value that begins with { needs quotes; templates are not expanded", group.Line)
		}
		if strings.HasPrefix(key.Value, "\u00a0") {
			return errors.New("has " + noBreakSpace)
		}

		child := join(path, shorten(key.Value))
		if key.Kind == yaml.ScalarNode && key.Tag != "!!merge" && isLiteral(child) {
			key.Tag = "!!str" // a name that the user chooses
		}
		followsComma := group.Style == yaml.FlowStyle && i > 0
		if followsComma && isOmitted(value) { // as geometry in {columns: name, geometry}
			o.doubt(child, "is read as a key without a value, and ignored", "remove it; "+afterComma)
		}

		o.lines[child] = key.Line
		if err := o.read(child, value, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (o *outline) doubt(path, reason, hint string) {
	o.doubts = append(o.doubts, Problem{Key: path, Reason: reason, Hint: hint})
}

// isOmitted reports whether nothing is written for a value, not even null.
func isOmitted(n *yaml.Node) bool { return n.Tag == "!!null" && n.Value == "" }

// isLiteral reports whether a number, boolean or date at path is taken as it is written.
func isLiteral(path string) bool { return literalPath.MatchString(path) || listItem.MatchString(path) }

// checkEncoding returns why data is not the text of a YAML file, with the line, which the decoder does not name.
// Both results are "" if nothing is wrong.
func checkEncoding(data []byte) (reason, hint string) {
	const save = `save the file as UTF-8: in Notepad with "Save as" and the encoding UTF-8, or with iconv -t UTF-8`
	line := 1
	for i := 0; i < len(data); {
		r, size := utf8.DecodeRune(data[i:])
		switch {
		case r == 0:
			return fmt.Sprintf("line %d: has a zero byte, as a file in UTF-16 or UTF-32 has", line), save
		case r == utf8.RuneError && size == 1:
			return fmt.Sprintf("line %d: has the byte 0x%02X, which is not UTF-8", line, data[i]), save
		case r == '\n', r == '\r' && !bytes.HasPrefix(data[i:], []byte("\r\n")):
			line++
		case unicode.IsControl(r) && !unicode.IsSpace(r), r == '\v', r == '\f':
			return fmt.Sprintf("line %d: has the control character %U, which YAML does not allow", line, r), "remove it, or type the line again"
		}
		i += size
	}
	return "", ""
}

// yamlReason explains why data is not YAML. It leaves out what the decoder quotes of a value, which may be a secret.
// The causes are guessed from data and from the decoder's wording, and the first that fits is given.
func yamlReason(data []byte, err error) string {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	tab := tabIndent.FindIndex(data)
	switch {
	case strings.HasPrefix(string(data), "```"):
		return "line 1: begins with a Markdown fence (```)"
	case strings.Contains(string(data), ":\u00a0"):
		return "has " + noBreakSpace
	case strings.Contains(text, "unknown anchor"):
		return "an alias has no anchor: a value that begins with * needs quotes"
	case strings.Contains(text, "`") || strings.Contains(text, "invalid map key"):
		return "a value does not fit its tag or place: one that begins with ! or { needs quotes"
	case strings.Contains(text, "already defined") && strings.Contains(string(data), ": "+questionTag):
		return "has a key twice: delete the line with " + questionTag + " where you have chosen an answer"
	case strings.Contains(text, "already defined"):
		text = regexp.MustCompile(`".*"`).ReplaceAllStringFunc(text, func(name string) string {
			if nearest(strings.Trim(name, `"`), keysAndGroups()) == "" {
				return mask
			}
			return name
		})
	case tab != nil:
		return fmt.Sprintf("line %d: is indented with a tab or a no-break space, and YAML allows only spaces", 1+strings.Count(string(data[:tab[0]]), "\n"))
	}
	return shorten(text)
}
