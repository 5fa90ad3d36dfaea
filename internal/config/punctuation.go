package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// lists matches the keys that take one name or value, or a list of them.
const lists = `^(streams\[\d+\]\.subjects|tables\[\d+\]\.(columns|key|only\.[^[]+)|outboxes\[\d+\]\.(order_by|feature\.(id|properties)|published\.pending|` +
	`only\.[^[]+|(columns|headers)\.[^[]+\.columns))`

var (
	listPath = regexp.MustCompile(lists + `$`)
	listItem = regexp.MustCompile(lists + `\[\d+\]`) // its numbers, booleans and dates are taken as they are written
)

const (
	oneValue    = "has a comma, but is read as one value"
	afterComma  = "if it belongs to the value before the comma, a list needs brackets, like [a, b]"
	curlyQuotes = "“”„‟‘’‚‛«»"
)

// punctuation returns the commas and quotes in the value of path that do not do what they seem to. It never repeats the value.
func (l *loader) punctuation(path string) (slips []Problem) {
	if !l.isGiven(path) || l.isFromFile(path) { // a secret in a file of its own is meant literally
		return nil
	}
	v := l.values[path]

	// The list is the value itself, or the columns of a field, unless those have an entry of their own in l.values.
	list, raw := path, v.raw
	_, hasEntry := l.values[path+".columns"]
	if field, isGroup := raw.(map[string]any); isGroup && !hasEntry {
		list, raw = path+".columns", field["columns"]
	}
	if text, _ := raw.(string); strings.Contains(text, ",") && listPath.MatchString(list) {
		slips = append(slips, Problem{
			Key: list, Origin: v.origin, Reason: oneValue, Hint: `a list needs brackets, like [a, b]; write one value with a comma like ["a, b"]`,
		})
	}

	if _, isKey := l.keys[withoutIndex(path)]; isKey && strings.ContainsAny(fmt.Sprint(v.raw), curlyQuotes) {
		slips = append(slips, Problem{
			Key: path, Origin: v.origin, Reason: "has curly quotes, which are read as a part of the value",
			Hint: `unless they are meant literally, replace them with straight quotes (" or ')`,
		})
	}
	return slips
}

// warnOfPunctuation records a warning for each value with such commas or quotes. It stays as it is: a name may contain them.
func (l *loader) warnOfPunctuation() {
	for _, path := range slices.Sorted(maps.Keys(l.values)) {
		l.warnings = append(l.warnings, l.punctuation(path)...)
	}
}
