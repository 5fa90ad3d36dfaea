package config

import (
	"maps"
	"reflect"
	"slices"
)

// DeprecatedKeys returns the keys of earlier releases that select nothing any more. Load accepts their values, and returns a warning
// for each key that is given. Doc says what the bridge does instead.
func DeprecatedKeys() []Key {
	return []Key{
		{Path: "outboxes[].unannounced", Values: []string{"count", "event"}, Doc: "" +
			"changes of features without an outbox row are counted, and never published; to publish them, add a trigger with tidegate migrate capture"},
		{Path: "publish.mode", Values: []string{"lanes"}, Doc: "" +
			"each aggregate is always published in order; publish.max_in_flight limits the messages in flight"},
		{Path: "park.store", Values: []string{"postgres", "off"}, Doc: "" +
			"rows that cannot be published are always parked, in the KV bucket tidegate_parked; park.max_rows sets when publishing stops"},
		{Path: "park.order", Values: []string{"hold", "skip"}, Doc: "" +
			"later rows of an aggregate always wait behind a parked row; tidegate parked retry or discard releases them"},
	}
}

// checkDeprecated checks the values of the deprecated keys that are given, and returns a warning for each.
func (l *loader) checkDeprecated() (warnings []Problem) {
	paths := slices.Sorted(maps.Keys(l.values))
	for _, key := range DeprecatedKeys() {
		for _, path := range paths {
			if withoutIndex(path) != key.Path {
				continue
			}
			var text string
			l.set(path, reflect.ValueOf(&text).Elem())
			warnings = append(warnings, Problem{
				Key: path, Value: text, Origin: l.values[path].origin,
				Reason: "is deprecated and has no effect: " + key.Doc, Hint: "remove it; see docs/deprecated.md",
			})
		}
	}
	return warnings
}
