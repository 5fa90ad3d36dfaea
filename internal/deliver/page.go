package deliver

import (
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"
)

var (
	// entity needs the semicolon, so that &copy=1 in a URL stays.
	entity = regexp.MustCompile(`&#?\w+;`)
	// phpFatal matches the line with which PHP ends a script: as text, as HTML, or from Xdebug. Any output may precede it.
	phpFatal = regexp.MustCompile(`(?m)^(?:PHP |<b>|<tr><th.*?</span> )?((?:Fatal|Parse) error)(?:</b>)?: (.*)`)
	// ignitionComment matches the comment at the top of a page of Laravel with Ignition.
	ignitionComment = regexp.MustCompile(`^\s*([\w\\]+: .*) in file `)
)

// kindOf2xx returns what the body of a 2xx answer shows about its event. A fatal error of PHP is that of a script, like 500. Any other web page
// comes from a login or a catch-all route, like a redirect. Content-Type cannot tell: many frameworks call every text HTML.
func kindOf2xx(text string) kind {
	switch {
	case phpError(text) != nil:
		return rejected
	case isPage(text):
		return refused
	}
	return accepted
}

// isPage reports whether an answer is meant for a browser. A fragment such as <p>ok</p> is not, unless a document or a form follows.
// A script after it may only count the visit. One at the start can be a login's redirect.
func isPage(text string) bool {
	first := firstToken(text)
	if beginsDocument(first) || opens(first, atom.Script) {
		return true
	}
	if !beginsFragment(first) && !needsBrowser(first) {
		return false
	}

	tokens := html.NewTokenizer(strings.NewReader(text))
	for tokens.Next() != html.ErrorToken {
		if t := tokens.Token(); beginsDocument(t) || needsBrowser(t) {
			return true
		}
	}
	return false
}

func needsBrowser(t html.Token) bool {
	return opens(t, atom.Form, atom.Noscript, atom.Iframe)
}

// firstToken returns the first token of an answer that is neither a comment nor white space.
func firstToken(text string) html.Token {
	tokens := html.NewTokenizer(strings.NewReader(text))
	for {
		tokens.Next()
		t := tokens.Token()
		isBlank := t.Type == html.TextToken && strings.Trim(t.Data, "\uFEFF \t\n\f") == ""
		if t.Type != html.CommentToken && !isBlank {
			return t
		}
	}
}

func beginsDocument(t html.Token) bool {
	if t.Type == html.DoctypeToken {
		return strings.HasPrefix(strings.ToLower(t.Data), "html")
	}
	return opens(t, atom.Html, atom.Head, atom.Body, atom.Title, atom.Meta)
}

func beginsFragment(t html.Token) bool {
	return t.Type == html.DoctypeToken || opens(t, atom.H1, atom.H2, atom.P, atom.Pre, atom.Div, atom.Br)
}

func opens(t html.Token, tags ...atom.Atom) bool {
	return t.Type != html.EndTagToken && slices.Contains(tags, t.DataAtom)
}

// phpError returns the level and the message of a fatal error, or nil.
func phpError(text string) []string {
	if !strings.Contains(text, " error") { // Every answer is checked, and this is much faster than the pattern.
		return nil
	}
	if m := phpFatal.FindStringSubmatch(text); m != nil {
		return []string{m[1], parsePage(m[2]).text()}
	}
	return nil
}

// gist returns what a page says has failed, or else all of its text. Of any other answer, it only decodes the entities.
func gist(text string) string {
	if parts := phpError(text); parts != nil {
		return joinDistinct(parts)
	}
	if first := firstToken(text); !beginsDocument(first) && !beginsFragment(first) {
		return entity.ReplaceAllStringFunc(text, html.UnescapeString)
	}

	page := parsePage(text)
	for _, layout := range []func(nodes) []string{rails, djangoCSRF, springBoot, tomcat, ignition, laravel11, outline} {
		if said := joinDistinct(layout(page)); said != "" {
			return said
		}
	}
	return page.text()
}

// outline returns the title, the heading and the paragraph after that. The error pages of Django, Flask and Express need no more.
// Each of the functions below returns what has failed according to one framework's page, and no text for other pages.
func outline(page nodes) []string {
	heading, rest := page.from(is(atom.H1)), page
	if heading != nil {
		rest = heading
	}
	return []string{page.from(is(atom.Title)).text(), heading.text(), rest.next(is(atom.P, atom.Pre)).textBefore(is(atom.Br))}
}

func rails(page nodes) []string {
	heading := page.from(says(atom.Title, "Action Controller: ")).next(is(atom.H1))
	message := heading.next(func(n *html.Node) bool {
		return hasClass(atom.Div, "message")(n) || is(atom.H2)(n) || is(atom.Code)(n) && is(atom.Pre)(n.Parent)
	})
	return []string{heading.text(), message.text()}
}

func djangoCSRF(page nodes) []string {
	return []string{page.from(says(atom.P, "Reason given for failure:")).next(is(atom.Pre)).text()}
}

func springBoot(page nodes) []string {
	status := page.from(says(atom.H1, "Whitelabel Error Page")).next(func(n *html.Node) bool {
		return n.Type == html.TextNode && strings.Contains(n.Data, ", status=")
	})

	var parts []string
	for div := status.next(is(atom.Div)); div != nil && len(parts) < 2; div = div.next(is(atom.Div)) {
		text := div.text()
		if isTrace := len(div[0].Attr) > 0; isTrace {
			text, _, _ = strings.Cut(text, "\n")
		}
		parts = append(parts, text)
	}
	return parts
}

func tomcat(page nodes) []string {
	paragraph := page.from(func(n *html.Node) bool {
		return is(atom.P)(n) && n.FirstChild != nil && is(atom.B)(n.FirstChild) && nodes{n.FirstChild}.text() == "Message"
	})
	return []string{strings.TrimPrefix(paragraph.text(), "Message")}
}

func ignition(page nodes) []string {
	comment := page.from(func(n *html.Node) bool { return n.Type == html.CommentNode && ignitionComment.MatchString(n.Data) })
	if comment == nil {
		return nil
	}
	return ignitionComment.FindStringSubmatch(comment[0].Data)[1:]
}

func laravel11(page nodes) []string {
	exception := page.from(hasClass(atom.Span, "hidden", "text-red-500"))
	return []string{exception.text(), exception.next(hasClass(atom.Div, "font-semibold")).text()}
}

// joinDistinct joins texts in one line. It leaves out a text that another one contains.
func joinDistinct(parts []string) string {
	var texts []string
	for _, part := range parts {
		text := strings.Join(strings.Fields(part), " ")
		if slices.ContainsFunc(texts, func(earlier string) bool { return strings.Contains(earlier, text) }) {
			continue
		}
		texts = slices.DeleteFunc(texts, func(earlier string) bool { return strings.Contains(text, earlier) })
		texts = append(texts, text)
	}
	return strings.Join(texts, ": ")
}
