package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/event"
)

// WriteYAML writes the configuration as YAML that Load can read, with the origin of each value as a comment. Secrets are
// masked.
func WriteYAML(w io.Writer, c *Config, o *Origins) error {
	var text bytes.Buffer
	for part, continues := range shown(c, o, false) {
		text.Reset()
		e := yaml.NewEncoder(&text)
		e.SetIndent(2)
		if err := errors.Join(e.Encode(part), e.Close()); err != nil {
			return fmt.Errorf("write configuration: %w", err)
		}
		lines := text.Bytes()
		if continues { // the list's name is already written
			_, lines, _ = bytes.Cut(lines, []byte("\n"))
		}
		if _, err := w.Write(lines); err != nil {
			return fmt.Errorf("write configuration: %w", err)
		}
	}
	return nil
}

// WriteJSON writes {"config": …, "origins": {"slot.name": "default", …}}. Secrets are masked.
func WriteJSON(w io.Writer, c *Config, o *Origins) error {
	values, lists := map[string]any{}, map[string][]json.RawMessage{}
	for part := range shown(c, o, true) {
		name := part.Content[0].Value
		var value any
		if err := part.Content[1].Decode(&value); err != nil {
			return fmt.Errorf("write configuration: %w", err)
		}
		values[name] = value
		if items, isList := value.([]any); isList && hasItems(name) {
			var text bytes.Buffer // far smaller than the item's maps
			if err := newJSONEncoder(&text).Encode(items[0]); err != nil {
				return fmt.Errorf("write configuration: %w", err)
			}
			lists[name] = append(lists[name], text.Bytes())
			values[name] = lists[name]
		}
	}

	origins := map[string]string{}
	eachKey(reflect.ValueOf(c).Elem(), "", func(path string, _ reflect.Value) {
		if origin := o.Of(path); origin != "" {
			origins[path] = origin
		}
	})

	e := newJSONEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(map[string]any{"config": values, "origins": origins}); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

func newJSONEncoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}

// shown yields the configuration as YAML, with origins as comments. It contains only keys with an origin: the others do not apply.
// Each part has one key of the top level, and at most one item of a list, because the nodes of all would take too much memory.
// With a part comes whether it continues the list of the one before.
// typed is set for JSON. Everything but numbers and booleans is then marked as text, even a size like 0. Without it, column names with the
// origin ifPresent are left out.
func shown(c *Config, o *Origins, typed bool) iter.Seq2[*yaml.Node, bool] {
	return func(yield func(*yaml.Node, bool) bool) {
		keys, t := keysByPath(), tree{"": {Kind: yaml.MappingNode}}
		part, wanted := "", true // part is such as "slot" or "streams[0]"
		flush := func() {
			if wanted && part != "" {
				wanted = yield(t[""], strings.HasSuffix(part, "]") && !strings.HasSuffix(part, "[0]"))
			}
			t = tree{"": {Kind: yaml.MappingNode}}
		}

		eachKey(reflect.ValueOf(c).Elem(), "", func(path string, v reflect.Value) {
			origin := o.Of(path)
			if origin == "" {
				return
			}
			if origin == ifPresent && !typed { // in a file, the name would be required
				return
			}
			if top, _, _ := strings.Cut(path, "."); top != part {
				flush()
				part = top
			}
			n := yamlValue(shownValue(keys[withoutIndex(path)], o.values[path].raw, v), typed)
			n.LineComment = origin
			t.add(path, n)
		})
		flush()
	}
}

// shownValue returns what is written for the field v of a key. Some values are not written as their field holds them.
func shownValue(key Key, raw any, v reflect.Value) reflect.Value {
	group, isGroup := raw.(map[string]any)
	switch {
	case key.Secret:
		return reflect.ValueOf(maskSecret(key, v.String()))
	case key.Path == passwordCommand && v.Len() > 0:
		return reflect.ValueOf(mask)
	case key.Path == orderBy && v.Len() == 0:
		return reflect.ValueOf("")
	case key.Path == pending && v.Len() == 1 && v.Index(0).String() == event.Null: // without brackets, it would be no value
		return reflect.ValueOf([]any{event.Null})
	case key.isField() && isGroup:
		f, _ := parseField(group) // Load has accepted it
		return reflect.ValueOf(f)
	case key.Path == tableColumns:
		if columns, names, _ := parseTableColumns(raw); names != nil {
			return reflect.ValueOf(shownColumns(columns, names))
		}
	}
	return v
}

// yamlValue returns a value as a node that fits on one line. A []string with one item loses its brackets, and event.Null becomes null. typed is
// as for shown.
func yamlValue(v reflect.Value, typed bool) *yaml.Node {
	if f, ok := v.Interface().(event.Field); ok {
		return yamlField(f)
	}
	if names, ok := v.Interface().([]string); ok && len(names) == 1 {
		v = v.Index(0)
	}

	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v.Kind() {
	case reflect.Slice:
		n.Kind, n.Style = yaml.SequenceNode, yaml.FlowStyle
		for i := range v.Len() {
			n.Content = append(n.Content, yamlValue(reflect.ValueOf(v.Index(i).Interface()), typed))
		}
	case reflect.Map:
		n.Kind, n.Style = yaml.MappingNode, yaml.FlowStyle
		for _, name := range slices.SortedFunc(v.Seq(), func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) }) {
			n.Content = append(n.Content, yamlValue(name, typed), yamlValue(reflect.ValueOf(v.MapIndex(name).Interface()), typed))
		}
	case reflect.String:
		n.SetString(v.String())
		if v.String() == event.Null {
			n.Tag, n.Value = "!!null", "null"
		}
	default:
		n.Value = formatValue(v)
		if typed && v.Kind() != reflect.Bool && v.Kind() != reflect.Int {
			n.Tag = "!!str"
		}
	}
	return n
}

// tree is a YAML document under construction. It holds the node of each path, such as "streams[0].name".
type tree map[string]*yaml.Node

// add puts a node at path, after adding the groups and lists that contain it.
// t must have the root under "". Items are appended whatever their index, so they must be added in order.
func (t tree) add(path string, n *yaml.Node) {
	end := max(strings.LastIndexAny(path, ".["), 0)
	parent, isItem := path[:end], path[end] == '['
	if t[parent] == nil {
		kind := yaml.MappingNode
		if isItem {
			kind = yaml.SequenceNode
		}
		t.add(parent, &yaml.Node{Kind: kind})
	}
	if !isItem {
		t[parent].Content = append(t[parent].Content, &yaml.Node{Kind: yaml.ScalarNode, Value: lastName(path)})
	}
	t[parent].Content = append(t[parent].Content, n)
	t[path] = n
}
