package deliver

import (
	"slices"
	"strings"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"
)

// nodes are nodes of a web page, in the order of its source.
type nodes []*html.Node

const (
	// maxNodes is how many nodes of a page are read. A node of two bytes takes more than a hundred in memory.
	maxNodes = 20_000
	// maxDepth is how many elements may be open. The content of a deeper one follows it.
	maxDepth = 128
)

var (
	isUnseen = is(atom.Script, atom.Style, atom.Svg)
	isVoid   = is(atom.Area, atom.Base, atom.Br, atom.Col, atom.Embed, atom.Hr, atom.Img, atom.Input, atom.Link, atom.Meta, atom.Source, atom.Track, atom.Wbr)
	// endsParagraph matches the elements before which </p> may be left out.
	endsParagraph = is(atom.Address, atom.Article, atom.Aside, atom.Blockquote, atom.Details, atom.Div, atom.Dl, atom.Fieldset, atom.Figure,
		atom.Footer, atom.Form, atom.H1, atom.H2, atom.H3, atom.H4, atom.H5, atom.H6, atom.Header, atom.Hr, atom.Main, atom.Nav, atom.Ol,
		atom.P, atom.Pre, atom.Section, atom.Table, atom.Ul)
)

// parsePage returns the first maxNodes nodes of a page, without scripts, styles and drawings. It makes at most one node of each token.
// html.Parse would copy every unclosed <b> into every later paragraph, so that a small page could take gigabytes.
func parsePage(markup string) nodes {
	root := &html.Node{Type: html.DocumentNode}
	open := nodes{root}
	tokens := html.NewTokenizer(strings.NewReader(markup))
	for count := 0; count < maxNodes && tokens.Next() != html.ErrorToken; {
		t := tokens.Token()
		n := &html.Node{Type: html.ElementNode, DataAtom: t.DataAtom, Data: t.Data, Attr: t.Attr}
		switch t.Type {
		case html.EndTagToken:
			open = open.closing(t.Data)
			continue
		case html.TextToken:
			n.Type = html.TextNode
		case html.CommentToken, html.DoctypeToken:
			n.Type = html.CommentNode
		default:
			if endsParagraph(n) {
				open = open.closing("p")
			}
			if t.DataAtom == atom.Noscript || open.from(is(atom.Svg)) != nil {
				tokens.NextIsNotRawText()
			}
		}

		count++
		if !isUnseen(n) {
			open[len(open)-1].AppendChild(n)
		}
		opens := t.Type == html.StartTagToken && !isVoid(n)
		hasRoom := len(open) < maxDepth || (len(open) == maxDepth && isUnseen(n))
		if opens && hasRoom {
			open = append(open, n)
		}
	}
	return slices.AppendSeq(nodes{root}, root.Descendants())
}

// closing returns the elements that stay open after an end tag.
func (ns nodes) closing(tag string) nodes {
	for i := len(ns) - 1; i > 0; i-- {
		if ns[i].Data == tag {
			return ns[:i]
		}
	}
	return ns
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
