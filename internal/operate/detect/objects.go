package detect

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// objects holds the sampled values of a column. A value that is no JSON object is nil.
type objects []map[string]any

func parseObjects(values []string) objects {
	all := make(objects, len(values))
	for i, text := range values {
		_ = json.Unmarshal([]byte(text), &all[i]) // it stays nil
	}
	return all
}

// names returns the sorted names of the members that any object has.
func (all objects) names() []string {
	var names []string
	for _, o := range all {
		names = slices.AppendSeq(names, maps.Keys(o))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// have reports whether a member fits in every object. A missing member is nil.
func (all objects) have(name string, fits func(any) bool) bool {
	return !slices.ContainsFunc(all, func(o map[string]any) bool { return !fits(o[name]) })
}

// find returns the member that has the earliest of the folded names and fits in every object, or "".
func (all objects) find(folded string, fits func(any) bool) string {
	for _, name := range among(all.names(), folded) {
		if all.have(name, fits) {
			return name
		}
	}
	return ""
}

func isPresent(v any) bool { return v != nil }

var topicValue = regexp.MustCompile(`^[\pL_/][\pL\pN_.:/\\-]*$`)

func isTopic(v any) bool {
	text, _ := v.(string)
	return topicValue.MatchString(text)
}

// isContainer reports whether v is an object or array, or a string with the JSON of one.
func isContainer(v any) bool {
	switch v := v.(type) {
	case map[string]any, []any:
		return true
	case string:
		return isJSON(v) && strings.ContainsAny(strings.TrimSpace(v)[:1], "{[")
	}
	return false
}

func fromBase64(v any) (decoded string, ok bool) {
	text, isText := v.(string)
	data, err := base64.StdEncoding.DecodeString(text)
	return string(data), isText && err == nil
}

func isBase64(v any) bool {
	_, ok := fromBase64(v)
	return ok
}

func isEncodedContainer(v any) bool {
	decoded, ok := fromBase64(v)
	return ok && isContainer(decoded)
}

func mayBeKey(v any) bool {
	switch v.(type) {
	case nil, string, float64:
		return true
	}
	return false
}

func mayBeHeaders(v any) bool {
	_, isObject := v.(map[string]any)
	list, isList := v.([]any)
	isEmptyList := isList && len(list) == 0 // PHP writes an empty object so
	return v == nil || isObject || isEmptyList
}
