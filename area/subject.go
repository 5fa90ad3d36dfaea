package area

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// template holds the filter tokens before and after the cell.
type template struct{ before, behind []string }

const cellToken, dottedToken = "{h3}", "{dotted}"

var placeholder = regexp.MustCompile(`\{[^{}]*\}`)

// plain returns a placeholder of the same kind, without dots or spaces.
func plain(p string) string {
	switch {
	case p == cellToken:
		return p
	case strings.HasSuffix(p, "...}"):
		return dottedToken
	}
	return "{}"
}

// parseTemplate parses a subject template. Placeholders become wildcards.
func parseTemplate(subject string) (template, error) {
	var t template
	found := false
	for token := range strings.SplitSeq(placeholder.ReplaceAllStringFunc(subject, plain), ".") {
		switch {
		case token == cellToken && !found:
			found = true
			continue
		case token == cellToken:
			return t, fmt.Errorf("subject %q: {h3} occurs twice", subject)
		case token == "" || strings.ContainsAny(token, " \t\r\n>"):
			return t, fmt.Errorf("subject %q: %q is not a valid token", subject, token)
		case strings.Contains(token, dottedToken) && !found:
			return t, fmt.Errorf("subject %q: a placeholder with ... must follow {h3}, or no filter can find the cell", subject)
		case strings.Contains(token, dottedToken):
			t.behind = append(t.behind, "*") // filter turns it into ">"
			return t, nil
		case strings.Contains(token, "{"):
			token = "*"
		}
		if found {
			t.behind = append(t.behind, token)
		} else {
			t.before = append(t.before, token)
		}
	}
	if !found {
		return t, fmt.Errorf("subject %q: it has no {h3} token, so it does not show where a feature is", subject)
	}
	return t, nil
}

// filter returns the filter for everything in cell c. resolution is that of the cells in the subjects.
func (t template) filter(c uint64, resolution int) string {
	own := geometry.Resolution(c)
	return t.around(string(geometry.AppendCellTokens(nil, c, own)), resolution-own)
}

// everywhere returns the filter for the messages to all areas, in which each token of the cell is $all.
func (t template) everywhere(resolution int) string { return t.around("$all", resolution) }

// around returns the filter for the cells that begin with prefix, and have so many more tokens.
// Wildcards at the end become one >, which also matches the several tokens of a placeholder with "...".
func (t template) around(prefix string, more int) string {
	tokens := append([]string{}, t.before...)
	tokens = append(tokens, prefix)
	for range more {
		tokens = append(tokens, "*")
	}
	tokens = append(tokens, t.behind...)
	last := len(tokens)
	for tokens[last-1] == "*" {
		last--
	}
	if last < len(tokens) {
		tokens = append(tokens[:last], ">")
	}
	return strings.Join(tokens, ".")
}
