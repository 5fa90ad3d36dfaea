package deliver

import (
	"html"
	"regexp"
	"slices"
	"strings"
)

var (
	htmlDocument = regexp.MustCompile(`(?is)^\x{FEFF}?(?:\s|<!--.*?-->|<\?xml[^>]*>)*<(?:!doctype\s+html|html|head|body|title|meta)[\s>]`)
	htmlFragment = regexp.MustCompile(`(?i)^\s*<(?:!doctype|h1|h2|p|pre|div|br)[\s/>]`)
	// htmlUnseen also matches a part whose end was not read.
	htmlUnseen = regexp.MustCompile(`(?is)<(?:script|style|svg)\b.*?(?:</(?:script|style|svg)>|$)|<!--.*?(?:-->|$)`)
	htmlEntity = regexp.MustCompile(`&#?\w+;`)
	htmlTag    = regexp.MustCompile(`<[^>]*>`)

	htmlTitle   = regexp.MustCompile(`(?is)<title\b[^>]*>(.*?)</title>`)
	htmlHeading = regexp.MustCompile(`(?is)<h1\b[^>]*>(.*?)</h1>`)
	htmlMessage = regexp.MustCompile(`(?is)<(?:pre|p)\b[^>]*>(.*?)(?:<br|</pre>|</p>)`)

	// phpFatal matches the line with which PHP ends a script: as text, as HTML, or from Xdebug. Any output may precede it.
	phpFatal = regexp.MustCompile(`(?m)^(?:PHP |<b>|<tr><th.*?</span> )?((?:Fatal|Parse) error)(?:</b>)?: (.*)`)
)

// errorLayouts match the error pages whose title, heading and first paragraph do not say what has failed. Their groups do.
var errorLayouts = []*regexp.Regexp{
	// Rails
	regexp.MustCompile(`(?s)<title>Action Controller: .*?<h1>(.*?)</h1>(?:.*?<(?:div class="message"|h2[^>]*|pre><code)>(.*?)</(?:div|h2|code)>)?`),
	// Django, after a failed CSRF check
	regexp.MustCompile(`(?s)<p>Reason given for failure:</p>\s*<pre>(.*?)</pre>`),
	// Spring Boot
	regexp.MustCompile(`(?s)<h1>Whitelabel Error Page</h1>.*?status=\d+\)\.</div>(?:<div>(.*?)</div>)?(?:<div[^>]*>([^\n<]*))?`),
	// Tomcat
	regexp.MustCompile(`(?s)<p><b>Message</b>(.*?)</p>`),
	// Laravel with Ignition
	regexp.MustCompile(`<!--\s*([\w\\]+: .*) in file `),
	// Laravel 11
	regexp.MustCompile(`(?s)<span class="hidden [^"]*text-red-500[^>]*>(.*?)</span>.*?<div class="[^"]*font-semibold[^>]*>(.*?)</div>`),
}

// isPage reports whether an answer is a whole web page, or has a fatal error of PHP. Content-Type cannot tell: many frameworks
// call every text HTML.
func isPage(text string) bool { return htmlDocument.MatchString(text) || phpError(text) != nil }

// phpError returns the level and the message of a fatal error, or nil.
func phpError(text string) []string {
	if !strings.Contains(text, " error") { // Every answer is checked, and this is much faster than the pattern.
		return nil
	}
	return groupsOf(phpFatal, text)
}

// gist returns what a page says has failed, or else all of its text. Of any other answer, it only decodes the entities.
func gist(text string) string {
	if parts := phpError(text); parts != nil {
		return joinDistinct(parts)
	}
	if !htmlDocument.MatchString(text) && !htmlFragment.MatchString(text) {
		return htmlEntity.ReplaceAllStringFunc(text, html.UnescapeString)
	}

	for _, layout := range errorLayouts {
		if parts := groupsOf(layout, text); parts != nil {
			return joinDistinct(parts)
		}
	}
	return outline(htmlUnseen.ReplaceAllString(text, " "))
}

// outline returns the title, the heading and the paragraph after that. The error pages of Django, Flask and Express need no more.
func outline(page string) string {
	rest := page
	if _, afterHeading, found := strings.Cut(page, "</h1>"); found {
		rest = afterHeading
	}

	parts := slices.Concat(groupsOf(htmlTitle, page), groupsOf(htmlHeading, page), groupsOf(htmlMessage, rest))
	if len(parts) == 0 {
		return withoutTags(page)
	}
	return joinDistinct(parts)
}

// groupsOf returns the groups of the first match, or nil.
func groupsOf(pattern *regexp.Regexp, text string) []string {
	if found := pattern.FindStringSubmatch(text); found != nil {
		return found[1:]
	}
	return nil
}

// joinDistinct joins the texts of some pieces of HTML. It leaves out a text that another one contains.
func joinDistinct(parts []string) string {
	var texts []string
	for _, part := range parts {
		text := withoutTags(part)
		if slices.ContainsFunc(texts, func(earlier string) bool { return strings.Contains(earlier, text) }) {
			continue
		}
		texts = slices.DeleteFunc(texts, func(earlier string) bool { return strings.Contains(text, earlier) })
		texts = append(texts, text)
	}
	return strings.Join(texts, ": ")
}

func withoutTags(markup string) string {
	text := html.UnescapeString(htmlTag.ReplaceAllString(markup, " "))
	return strings.Join(strings.Fields(text), " ")
}
