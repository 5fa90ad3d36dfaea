package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

// Limits of a YAML document. Decoding compares each key of a group with every other one.
const (
	maxNodes     = 100_000 // keys and values, with aliases expanded
	maxText      = 4 << 20 // their bytes
	maxDepth     = 32
	maxGroupKeys = 100
	maxItems     = 10_000
)

var (
	leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([1-9][0-9_]+)$`)
	thousands    = regexp.MustCompile(`^[1-9][0-9]{0,2}\.000$`)
	tabIndent    = regexp.MustCompile(`(?m)^[ -]*[\t\x{a0}][ \t]*[^\s#]`)
	// quotation matches a value, a key or an anchor in an error of the decoder, but no sign such as ':'.
	quotation = regexp.MustCompile("(?s:`.*`)|\".*\"|'(?:\\w|[^' ]{2,})'")
)

const noBreakSpace = "a no-break space (U+00A0), as copied from a web page, where YAML needs a space"

const yamlHint = "fix the YAML: save the file as UTF-8, and put a value that begins with a sign such as * or ! in quotes; docs/configuration.md has an example"

// outline is what a YAML document says beyond its values.
type outline struct {
	lines  map[string]int // of every key and list item
	doubts []Problem      // of values that may be misread; without their origin
	open   []string       // the keys that have the tag of a question
	nodes  int
	text   int // bytes of the keys and values
}

// read notes the lines in n, checks the limits, and lets readValue correct each node.
func (o *outline) read(path string, n *yaml.Node, depth int) error {
	o.nodes += len(n.Content)
	for _, child := range n.Content {
		o.text += len(cmp.Or(child.Alias, child).Value)
	}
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
	case o.text > maxText:
		return fmt.Errorf("line %d: aliases repeat so much text that it exceeds the limit of %s", n.Line, formatSize(maxText))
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

// yamlReason returns why data is not YAML: the decoder's error, with what it quotes masked.
// The decoder does not name three kinds of characters that come from editors and web pages, so those are looked for first.
func yamlReason(data string, err error) string {
	switch tab := tabIndent.FindStringIndex(data); {
	case strings.HasPrefix(data, "```"):
		return "line 1: begins with a Markdown fence (```)"
	case strings.Contains(data, ":\u00a0"):
		return "has " + noBreakSpace
	case tab != nil:
		return fmt.Sprintf("line %d: is indented with a tab or a no-break space, and YAML allows only spaces", 1+strings.Count(data[:tab[0]], "\n"))
	}
	return short.Line(quotation.ReplaceAllStringFunc(strings.TrimPrefix(err.Error(), "yaml: "), maskQuotation), 200)
}

// maskQuotation masks what an error of the decoder quotes, which may be a secret. Only keys have double quotes, and one of ours stays.
func maskQuotation(quoted string) string {
	if strings.HasPrefix(quoted, `"`) && nearest(strings.Trim(quoted, `"`), keysAndGroups()) != "" {
		return quoted
	}
	return mask
}
