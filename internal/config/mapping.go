package config

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/router"
)

const fieldForm = "write a column's name, {value: text} or {column: name, path: member.of.json}"

// literalPath matches the keys whose numbers, booleans and dates are taken as they are written.
var literalPath = regexp.MustCompile(`^(outboxes|tables)\[\d+\]\.(only|headers|published|columns\.\w+)\.`)

// isField reports whether the key takes an event.Field as well as a column's name.
func (k Key) isField() bool { return strings.HasPrefix(k.Path, "outboxes[].columns.") }

// isWholeColumn reports whether the key's field must be a column as it is, because SQL reads it too.
func (k Key) isWholeColumn() bool {
	return k.Kind == "feature" || lastName(k.Path) == "id" || lastName(k.Path) == "created_at"
}

// asText turns the numbers and booleans in raw into text.
func asText(raw any) any {
	switch v := raw.(type) {
	case bool, int, json.Number:
		return fmt.Sprint(v)
	case []any:
		return asArguments(v)
	}
	return raw
}

// parseField reads a column's name, or a group of keys. With an error, f has the keys that were read until then.
func parseField(raw any) (f event.Field, wrong *valueError) {
	group, isGroup := raw.(map[string]any)
	if !isGroup {
		group = map[string]any{"column": raw}
	}
	if group["default"] != nil {
		f.Default = new(string)
	}

	targets := fieldKeys(&f)
	for _, name := range slices.Sorted(maps.Keys(group)) {
		if targets[name] == nil {
			return f, &valueError{"has the unknown key " + shorten(name), "write " + alternatives(slices.Sorted(maps.Keys(targets)))}
		}
		isEmptyText := group[name] == "" && name != "default" // only a default may be ""
		if group[name] == nil || isEmptyText {
			return f, &valueError{"has an empty " + name, fieldForm}
		}
		if err := parseValue(reflect.ValueOf(targets[name]).Elem(), asText(group[name])); err != nil {
			return f, &valueError{name + " " + err.reason, err.hint}
		}
	}

	if err := f.Validate(); err != nil {
		return f, &valueError{err.Error(), fieldForm}
	}
	return f, nil
}

// fieldKeys returns pointers to the parts of f, by their keys. That of default is f.Default itself, which may be nil.
func fieldKeys(f *event.Field) map[string]any {
	return map[string]any{
		"column": &f.Column, "columns": &f.Columns, "value": &f.Value, "path": &f.Path, "before": &f.Before, "after": &f.After, "default": f.Default,
		"decode": &f.Decode,
	}
}

// yamlField returns f as parseField reads it.
func yamlField(f event.Field) *yaml.Node {
	if f.IsColumn() {
		return yamlValue(reflect.ValueOf(f.Column), false)
	}
	group := map[string]any{}
	for name, target := range fieldKeys(&f) {
		if v := reflect.ValueOf(target).Elem(); v.IsValid() && (v.Len() > 0 || name == "default") {
			group[name] = v.Interface()
		}
	}
	return yamlValue(reflect.ValueOf(group), false)
}

// setEntries sets outboxes[].only, tables[].only or outboxes[].headers, whose keys the user chooses.
func (l *loader) setEntries(path string, field reflect.Value) {
	group, _ := l.values[path].raw.(map[string]any)
	if len(group) == 0 {
		return
	}

	field.Set(reflect.MakeMap(field.Type()))
	for name, raw := range group {
		child := path + "." + shorten(name)
		switch entries := field.Interface().(type) {
		case map[string]event.Field:
			f, err := parseField(raw)
			if err != nil {
				l.problem(child, err.reason, err.hint)
			}
			entries[name] = f
		case map[string][]string:
			entries[name] = l.parseOnly(child, raw)
			l.checkColumnName(child, name)
		}
	}
}

// parseOnly returns the values that one entry of only selects.
// null becomes event.Null. An empty list is a problem; outline.readValue also makes one of a name without a value.
func (l *loader) parseOnly(path string, raw any) (values []string) {
	if items, isList := raw.([]any); isList && len(items) == 0 {
		v := l.values[path]
		l.values[path] = value{origin: v.origin, source: v.source} // the problem must not show a [] that nobody wrote
		l.problem(path, "has no value", "a list needs brackets, like {queue: [orders, billing]}; write null for NULL")
		return nil
	}

	ok := parseItems(reflect.ValueOf(&values).Elem(), asText(withNulls(raw)))
	l.require(ok && len(values) > 0, path, "is neither a value nor a list of values", "write it like v1, like [v1, v2], or null for NULL")
	return values
}

// onlyPath matches the values of outboxes[].only and tables[].only.
var onlyPath = regexp.MustCompile(`^(outboxes|tables)\[\d+\]\.only\.`)

// withNulls returns a value, or a list of values, with event.Null for null.
func withNulls(raw any) any {
	switch v := raw.(type) {
	case nil:
		return event.Null
	case []any:
		items := make([]any, len(v))
		for i, item := range v {
			items[i] = withNulls(item)
		}
		return items
	}
	return raw
}

// setFields reads the keys of columns that are more than a name.
// Each sets its column in o.Columns. A valid one that is more than a whole column also goes into o.fields.
func (l *loader) setFields(o *Outbox, path string) {
	eachKey(reflect.ValueOf(&o.Columns).Elem(), path, func(child string, column reflect.Value) {
		group, isGroup := l.values[child].raw.(map[string]any)
		if !isGroup {
			return
		}
		f, err := parseField(group)
		column.SetString(f.Column)
		if err != nil {
			l.problem(child, err.reason, err.hint)
			return
		}
		if f.IsColumn() {
			return
		}

		key, name := l.keys[withoutIndex(child)], lastName(child)
		switch {
		case key.Kind != "" && key.Kind != o.Kind:
			l.problem(child, "is not for kind "+o.Kind, "remove it")
		case key.isWholeColumn():
			l.problem(child, "must be a whole column", "write the column's name")
		case f.Columns != nil && name != "payload" && name != "headers" && name != "aggregate_id":
			l.problem(child, "has columns, which only aggregate_id, payload and headers can have", fieldForm)
		case len(f.Columns) == 1 && name == "aggregate_id":
			l.problem(child, "has only one name in columns", "write the column's name, or several like {columns: [tenant, aggregate_id]}")
		case o.fields == nil:
			o.fields = map[string]event.Field{name: f}
		default:
			o.fields[name] = f
		}
	})
}

// ifPresent is the origin of a default column name that the table need not have.
const ifPresent = "default, if the table has it"

// setOptional notes the default column names that the table need not have: see event.Table.Optional.
// That applies only to an outbox of events that names both id and payload, or that isSparse.
func (l *loader) setOptional(o *Outbox, path string) {
	if o.Kind != "event" {
		return
	}
	namesRequired := l.isGiven(path+".id") && l.isGiven(path+".payload")
	if !namesRequired && !o.isSparse() {
		return
	}

	for _, key := range []string{"aggregate_type", "aggregate_id", "event_type", "created_at"} {
		child := join(path, key)
		if l.isGiven(child) {
			continue
		}
		o.optional = append(o.optional, key)
		if _, shown := l.values[child]; shown {
			l.values[child] = value{origin: ifPresent}
		}
	}
}

// isSparse reports whether the outbox uses a key for tables of other shapes: see event.Table.Sparse.
func (o Outbox) isSparse() bool {
	mapsFields := len(o.fields) > 0 || len(o.Headers) > 0 || len(router.Columns(o.Subject)) > 0
	selectsRows := len(o.Only) > 0 || o.Published.Column != ""
	if mapsFields || selectsRows || len(o.OrderBy) > 1 {
		return true
	}

	c := o.Columns
	hasColumns := o.Kind == "event" && c.ID != ""
	unmapsOne := c.AggregateType == "" || c.AggregateID == "" || c.EventType == ""
	return hasColumns && unmapsOne
}
