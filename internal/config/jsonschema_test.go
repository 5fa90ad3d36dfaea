package config

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/tidegate-cdc/tidegate/event"
)

// schema is a JSON Schema of draft 7, which editors support best.
type schema map[string]any

// JSONSchema returns the JSON Schema of the configuration file. It allows every form that Load reads, and leaves ranges and the
// relations between keys to Load.
func JSONSchema() (string, error) {
	root := groupSchema(keysByPath(), "")
	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["$comment"] = "Generated from internal/config/keys.go by go generate ./internal/config: do not edit."
	root["title"] = DefaultFile
	root["definitions"] = schema{"field": fieldSchema()}

	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	err := encoder.Encode(root)
	return text.String(), err
}

// groupSchema describes the keys whose paths begin with prefix. Like each key, a group may be null, which counts as not given.
func groupSchema(keys map[string]Key, prefix string) schema {
	properties := schema{}
	for path := range keys {
		below, isBelow := strings.CutPrefix(path, prefix)
		if !isBelow {
			continue
		}

		name, _, isGroup := strings.Cut(below, ".")
		name, isList := strings.CutSuffix(name, "[]")
		switch {
		case properties[name] != nil:
		case isList:
			properties[name] = ofType("array", "null").with("items", groupSchema(keys, prefix+name+"[]."))
		case isGroup:
			properties[name] = groupSchema(keys, prefix+name+".")
		default:
			properties[name] = keySchema(keys, path)
		}
	}

	group := ofType("object", "null")
	if prefix == "outboxes[].published." { // a value is short for published.column
		group = scalarOr("object", "null")
	}
	return group.with("properties", properties).with("additionalProperties", false)
}

// keySchema describes a key with its meaning and its default.
func keySchema(keys map[string]Key, path string) schema {
	if secret, isFile := strings.CutSuffix(path, fileSuffix); isFile && keys[secret].Secret {
		return scalarOr("null").with("description", "A file that holds `"+secret+"`.")
	}

	k := keys[path]
	s := valueSchema(k).with("description", k.Doc)
	switch {
	case json.Valid([]byte(k.Default)):
		s["default"] = json.RawMessage(k.Default)
	case k.Default != "":
		s["default"] = k.Default
	}
	return s
}

// valueSchema describes the values of a key.
func valueSchema(k Key) schema {
	field := schema{"$ref": "#/definitions/field"}
	literals := scalarOr("array", "null").with("items", scalarOr("null"))

	switch {
	case len(k.Values) > 0:
		return choiceSchema(k)
	case k.isField():
		return anyOf(field, ofType("string", "null"))
	case k.field == reflect.TypeFor[map[string]event.Field]():
		return ofType("object", "null").with("additionalProperties", anyOf(field, scalarOr()))
	case k.field == reflect.TypeFor[map[string][]string]():
		return ofType("object", "null").with("additionalProperties", literals)
	case k.Path == replicas || k.Path == maxAge:
		return anyOf(formSchema(typeName(k.field)), ofType("string").matching(""))
	case k.Path == pending:
		return literals
	case strings.HasPrefix(k.Path, "outboxes[].published."):
		return scalarOr("null")
	case k.Path == tableColumns:
		renamed := schema{"type": "object", "minProperties": 1, "maxProperties": 1, "additionalProperties": scalarOr()}
		return anyOf(ofType("array", "string", "null").with("items", anyOf(scalarOr(), renamed)), renamed)
	}
	return formSchema(typeName(k.field))
}

// formSchema describes what parseValue reads for a form that typeName returns.
func formSchema(form string) schema {
	switch form {
	case "text":
		return ofType("string", "null")
	case "text or list":
		return ofType("array", "string", "null").with("items", scalarOr())
	case "true or false":
		words := anyCase("true", "false", "yes", "no", "on", "off", "1", "0")
		return ofType("boolean", "integer", "string", "null").matching(words).with("minimum", 0).with("maximum", 1)
	case "number":
		return ofType("integer", "string", "null").matching(`[-+]?\d+`)
	case "numbers":
		return ofType("array", "null").with("items", formSchema("number"))
	case "duration": // only 0 needs no unit
		return anyOf(ofType("string", "null").matching(`[-+]?(0|([\d.]+\s*[A-Za-zµμ]+\s*)+)`), schema{"const": 0})
	case "size":
		return ofType("string", "integer", "null").matching(`(\+?[\d.]+\s*[A-Za-z]*)?`)
	case "percent":
		return ofType("string", "null").matching(`\S+\s*%`)
	}
	panic("no schema for the form " + form)
}

// choiceSchema describes a key with allowed values. Editors offer the enum. The pattern adds the spellings of cleanValue.
func choiceSchema(k Key) schema {
	spellings := slices.Clone(k.Values)
	if k.Path == "log.level" {
		spellings = append(spellings, "warning")
	}
	return anyOf(schema{"enum": k.Values}, ofType("string", "null").matching(anyCase(spellings...)))
}

// fieldSchema describes the group of keys that parseField reads.
func fieldSchema() schema {
	meanings := map[string]string{
		"column":  "The column to read.",
		"columns": "The columns of which a JSON object is made, or an aggregate id such as `{acme,1}`.",
		"value":   "A constant text.",
		"path":    "A member of the JSON in the column, such as `order.id`.",
		"before":  "Take the text before the first such separator.",
		"after":   "Take the text after the first such separator.",
		"default": "Replaces NULL or a missing value.",
		"decode":  "`base64` decodes the text. With `none`, a string at `path` stays JSON, with its quotes.",
	}

	properties := schema{}
	for name := range fieldKeys(&event.Field{}) {
		value := scalarOr()
		switch name {
		case "columns":
			value = scalarOr("array").with("items", scalarOr())
		case "decode":
			value = schema{"enum": []string{"base64", "none"}}
		}
		properties[name] = value.with("description", meanings[name])
	}
	return schema{"type": "object", "properties": properties, "additionalProperties": false}
}

func ofType(types ...string) schema { return schema{"type": types} }

// scalarOr allows text, the numbers and booleans that are read as text, and further types.
func scalarOr(types ...string) schema { return ofType(append(types, "string", "number", "boolean")...) }

func anyOf(forms ...schema) schema { return schema{"anyOf": forms} }

// with returns a copy of s with one more keyword.
func (s schema) with(keyword string, value any) schema {
	more := maps.Clone(s)
	more[keyword] = value
	return more
}

// matching requires a string to match a pattern, apart from white space around it.
func (s schema) matching(pattern string) schema { return s.with("pattern", `^\s*(`+pattern+`)\s*$`) }

// anyCase returns a pattern for the words in any case. Patterns of JSON Schema have no flag for that.
func anyCase(words ...string) string {
	var pattern strings.Builder
	for _, r := range strings.Join(words, "|") {
		if unicode.IsLetter(r) {
			pattern.WriteString("[" + string(r) + string(unicode.ToUpper(r)) + "]")
		} else {
			pattern.WriteRune(r)
		}
	}
	return pattern.String()
}
