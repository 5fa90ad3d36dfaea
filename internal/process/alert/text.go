package alert

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// These limits keep a message below 2,000 bytes, which is what Discord takes.
const (
	maxFindingsText = 1400
	maxLine         = 400
)

const timeLayout = "2006-01-02 15:04 UTC"

// text returns a message for a person: what it is about, since when, what is wrong, and what to run.
func (a *Alerter) text(m *message) string {
	about := "tidegate " + plainName(a.options.About)
	since := m.since
	if len(m.findings) > 0 && !m.findings[0].Since.IsZero() && m.findings[0].Since.Before(since) {
		since = m.findings[0].Since
	}
	began := since.UTC().Format(timeLayout)

	var head string
	switch {
	case len(m.findings) == 0:
		return fmt.Sprintf("RESOLVED: %s, from %s to %s\n- Was: %s", about, began, m.until.UTC().Format(timeLayout), plainName(m.was))
	case m.downgraded:
		head = fmt.Sprintf("WARNING: %s. What was critical is resolved, and this is left:", about)
	case m.findings[0].Level == Critical:
		head = fmt.Sprintf("CRITICAL: %s, since %s", about, began)
	default:
		head = fmt.Sprintf("WARNING: %s, since %s", about, began)
	}
	return head + "\n" + list(m.findings) + "Details: " + a.options.Details
}

// list returns a line for each finding, and one for its step unless an earlier finding has the same. If room is short, the later steps give
// way first.
func list(findings []Finding) string {
	var items []string
	room := maxFindingsText
	for _, f := range findings {
		item := "- " + plainName(f.Title) + "\n"
		if len(items) == 0 {
			item += stepLine(f)
		}
		if len(item) > room {
			break
		}
		items = append(items, item)
		room -= len(item)
	}

	said := map[string]bool{findings[0].Next: true}
	for i, f := range findings[:len(items)] {
		if line := stepLine(f); !said[f.Next] && len(line) <= room {
			said[f.Next] = true
			items[i] += line
			room -= len(line)
		}
	}

	if more := len(findings) - len(items); more > 0 {
		items = append(items, fmt.Sprintf("- and %d more\n", more))
	}
	return strings.Join(items, "")
}

func stepLine(f Finding) string {
	if f.Next == "" {
		return ""
	}
	return "  Next: " + plain(f.Next) + "\n"
}

// lookalikes replaces what begins a mention, a link or an entity in some chat. No escape works in all of them.
var lookalikes = strings.NewReplacer("@", "＠", "<", "‹", ">", "›", "[", "［", "]", "］", "&", "＆", "://", "꞉//")

// plain returns a text as one short line that a chat shows as it is.
func plain(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) })
	text = lookalikes.Replace(strings.Join(words, " "))
	if len(text) > maxLine {
		return strings.ToValidUTF8(text[:maxLine], "") + "…"
	}
	return text
}

// hostLike matches what a chat may turn into a link although it has no scheme.
var hostLike = regexp.MustCompile(`(?i)\bwww\.|\.(?:[a-z]{2}|com|org|net|app|dev|info|biz|xyz|top|site|link)\b|\.[a-z]+/`)

// plainName is plain for a text that is no command, and so need not be copied.
func plainName(text string) string {
	return plain(hostLike.ReplaceAllStringFunc(text, func(part string) string { return strings.ReplaceAll(part, ".", "․") }))
}
