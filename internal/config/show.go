package config

import (
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/event"
)

// WriteYAML writes the configuration as YAML that Load can read, with the origin of each value as a comment. Secrets are
// masked.
func WriteYAML(w io.Writer, c *Config, o *Origins) error {
	e := yaml.NewEncoder(w)
	e.SetIndent(2)
	if err := e.Encode(shown(c, o, false)); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return e.Close()
}

// WriteJSON writes {"config": …, "origins": {"slot.name": "default", …}}. Secrets are masked.
func WriteJSON(w io.Writer, c *Config, o *Origins) error {
	var values any
	if err := shown(c, o, true).Decode(&values); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}

	origins := map[string]string{}
	eachKey(reflect.ValueOf(c).Elem(), "", func(path string, _ reflect.Value) {
		if origin := o.Of(path); origin != "" {
			origins[path] = origin
		}
	})

	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(map[string]any{"config": values, "origins": origins}); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

// shown returns the configuration as YAML, with origins as comments. It contains only keys with an origin: the others do not
// apply. If typed, everything but numbers and booleans is marked as text, even a size like 0.
// typed is set for JSON. Without it, column names with the origin ifPresent are left out.
func shown(c *Config, o *Origins, typed bool) *yaml.Node {
	keys, t := keysByPath(), tree{"": {Kind: yaml.MappingNode}}
	eachKey(reflect.ValueOf(c).Elem(), "", func(path string, v reflect.Value) {
		origin := o.Of(path)
		if origin == "" {
			return
		}
		if origin == ifPresent && !typed { // in a file, the name would be required
			return
		}

		// Some values are not written as their field holds them.
		key, raw := keys[withoutIndex(path)], o.values[path].raw
		group, isGroup := raw.(map[string]any)
		switch {
		case key.Secret:
			v = reflect.ValueOf(maskSecret(key, v.String()))
		case key.Path == passwordCommand && v.Len() > 0:
			v = reflect.ValueOf(mask)
		case key.Path == orderBy && v.Len() == 0:
			v = reflect.ValueOf("")
		case key.Path == pending && v.Len() == 1 && v.Index(0).String() == event.Null: // without brackets, it would be no value
			v = reflect.ValueOf([]any{event.Null})
		case key.isField() && isGroup:
			f, _ := parseField(group) // Load has accepted it
			v = reflect.ValueOf(f)
		case key.Path == tableColumns:
			if columns, names, _ := parseTableColumns(raw); names != nil {
				v = reflect.ValueOf(shownColumns(columns, names))
			}
		}

		n := yamlValue(v, typed)
		n.LineComment = origin
		t.add(path, n)
	})
	return t[""]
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
