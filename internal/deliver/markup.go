package deliver

import (
	"slices"
	"strings"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"
)

// nodes are nodes of a web page, in the order of its source.
type nodes []*html.Node

// parsePage returns all nodes of a page, without scripts, styles and drawings. A page that is nested too deeply for the parser has none.
func parsePage(markup string) nodes {
	root, err := html.ParseWithOptions(strings.NewReader(markup), html.ParseOptionEnableScripting(false))
	if err != nil {
		return nil
	}
	for _, n := range slices.Collect(root.Descendants()) {
		if is(atom.Script, atom.Style, atom.Svg)(n) {
			n.Parent.RemoveChild(n)
		}
	}
	return slices.AppendSeq(nodes{root}, root.Descendants())
}

// from returns the nodes from the first match on, or none.
func (ns nodes) from(matches func(*html.Node) bool) nodes {
	if i := slices.IndexFunc(ns, matches); i >= 0 {
		return ns[i:]
	}
	return nil
}

// next returns the nodes from the first match after the first node on, or none.
func (ns nodes) next(matches func(*html.Node) bool) nodes { return ns[min(1, len(ns)):].from(matches) }

// text returns the text in the first node, or "" if there is none.
func (ns nodes) text() string { return ns.textBefore(is()) }

// textBefore is text, but ends at the first match inside the node.
func (ns nodes) textBefore(ends func(*html.Node) bool) string {
	if len(ns) == 0 {
		return ""
	}
	var texts []string
	for n := range ns[0].Descendants() {
		if ends(n) {
			break
		}
		if n.Type == html.TextNode {
			texts = append(texts, n.Data)
		}
	}
	return strings.TrimSpace(strings.Join(texts, " "))
}

// is matches an element with one of these tags.
func is(tags ...atom.Atom) func(*html.Node) bool {
	return func(n *html.Node) bool { return n.Type == html.ElementNode && slices.Contains(tags, n.DataAtom) }
}

// hasClass matches an element with this tag and all of these classes.
func hasClass(tag atom.Atom, classes ...string) func(*html.Node) bool {
	return func(n *html.Node) bool {
		return is(tag)(n) && slices.ContainsFunc(n.Attr, func(a html.Attribute) bool {
			lacks := func(class string) bool { return !slices.Contains(strings.Fields(a.Val), class) }
			return a.Key == "class" && !slices.ContainsFunc(classes, lacks)
		})
	}
}

// says matches an element with this tag that begins with this text.
func says(tag atom.Atom, text string) func(*html.Node) bool {
	return func(n *html.Node) bool {
		return is(tag)(n) && n.FirstChild != nil && strings.HasPrefix(n.FirstChild.Data, text)
	}
}
