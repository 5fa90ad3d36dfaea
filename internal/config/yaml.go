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
	doubts []Problem      // of numbers that may be misread; without their origin
	open   []string       // the keys that have the tag of a question
	nodes  int
}

// read notes the lines in n, and checks the limits. It removes leading zeros, with which YAML would read a number as octal.
func (o *outline) read(path string, n *yaml.Node, depth int) error {
	switch o.nodes += len(n.Content); {
	case o.nodes > maxNodes:
		return fmt.Errorf("has more than the limit of %d keys and values", maxNodes)
	case depth > maxDepth:
		return fmt.Errorf("line %d: is nested deeper than the limit of %d levels", n.Line, maxDepth)
	case n.Kind == yaml.MappingNode && len(n.Content) > 2*maxGroupKeys:
		return fmt.Errorf("line %d: a group has more than the limit of %d keys", n.Line, maxGroupKeys)
	case len(n.Content) > maxItems:
		return fmt.Errorf("line %d: a list has more than the limit of %d items", n.Line, maxItems)
	case n.Kind == yaml.AliasNode:
		return o.read(path, n.Alias, depth+1)
	case n.Tag == questionTag:
		o.open, n.Tag, n.Value = append(o.open, path), "!!null", ""
	case n.Tag == "!!null" && n.Value == "" && onlyPath.MatchString(path): // as billing in {queue: orders, billing}, which must not select NULL
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
	case n.Tag == "!!null" && n.Value != "" && general(path) == pending:
		o.doubts = append(o.doubts, Problem{Key: path, Reason: "is null, which is read as if the key was missing", Hint: "write [null] for NULL, or remove the key"})
	case n.Kind == yaml.ScalarNode && n.Value == "" && n.Style == yaml.TaggedStyle && !strings.HasPrefix(n.Tag, "!!"):
		return fmt.Errorf("line %d: a value that begins with ! needs quotes", n.Line)
	case n.Style == 0 && depth == 1 && strings.Contains(n.Value, ":\u00a0"):
		return errors.New("has " + noBreakSpace)
	case n.Kind == yaml.ScalarNode && n.Tag != "!!null" && (literalPath.MatchString(path) || listItem.MatchString(path)):
		n.Tag = "!!str"
		if n.Style == 0 && strings.Contains(n.Value, ",") && listItem.MatchString(path) {
			o.doubts = append(o.doubts, Problem{Key: path, Reason: oneValue, Hint: "write each value after a dash of its own; put one value with a comma in quotes"})
		}
	case n.Tag == "!!int" && leadingZeros.MatchString(n.Value):
		n.Value = leadingZeros.ReplaceAllString(n.Value, "$1$2")
		o.doubts = append(o.doubts, Problem{Key: path, Reason: "has a leading zero, and is read as decimal, not as octal", Hint: "remove the zero"})
	case n.Tag == "!!float" && thousands.MatchString(n.Value):
		o.doubts = append(o.doubts, Problem{Key: path, Reason: "has a dot, which is read as a decimal point, not as a separator of thousands", Hint: "use digits only"})
	}
	for i := 0; i < len(n.Content); i++ {
		child, first := fmt.Sprintf("%s[%d]", path, i), n.Content[i]
		if n.Kind == yaml.MappingNode {
			if len(first.Content) > 0 {
				return fmt.Errorf("line %d: a value that begins with { needs quotes; templates are not expanded", n.Line)
			}
			if strings.HasPrefix(first.Value, "\u00a0") {
				return errors.New("has " + noBreakSpace)
			}
			child = join(path, shorten(first.Value))
			i++
			o.readKey(child, n, i)
		}
		o.lines[child] = first.Line
		if err := o.read(child, n.Content[i], depth+1); err != nil {
			return err
		}
	}
	return nil
}

// readKey looks at the key of a group whose value is at i.
func (o *outline) readKey(path string, group *yaml.Node, i int) {
	key, value := group.Content[i-1], group.Content[i]
	if key.Tag != "!!merge" && key.Kind == yaml.ScalarNode && (literalPath.MatchString(path) || listItem.MatchString(path)) {
		key.Tag = "!!str" // a name that the user chooses
	}
	if group.Style == yaml.FlowStyle && i > 1 && value.Tag == "!!null" && value.Value == "" { // as geometry in {columns: name, geometry}
		o.doubts = append(o.doubts, Problem{Key: path, Reason: "is read as a key without a value, and ignored", Hint: "remove it; " + afterComma})
	}
}

// checkEncoding returns why data is not the text of a YAML file, with the line, which the decoder does not name.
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
func yamlReason(data []byte, err error) string {
	text := strings.TrimPrefix(err.Error(), "yaml: ")
	switch tab := tabIndent.FindIndex(data); {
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
