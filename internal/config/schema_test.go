package config_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

const schemaFile = "../../docs/tidegate.schema.json"

var compiledSchema = sync.OnceValue(func() *jsonschema.Schema { return jsonschema.NewCompiler().MustCompile(schemaFile) })

// validate checks YAML against the schema, as an editor does.
func validate(text string) error {
	var document any
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return err
	}
	return compiledSchema().Validate(asJSON(document))
}

// asJSON turns what only YAML has into text: dates, and keys that are no strings.
func asJSON(value any) any {
	switch v := value.(type) {
	case time.Time:
		return v.String()
	case []any:
		for i := range v {
			v[i] = asJSON(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = asJSON(v[name])
		}
	case map[any]any:
		object := map[string]any{}
		for name := range v {
			object[fmt.Sprint(name)] = asJSON(v[name])
		}
		return object
	}
	return value
}

// compareWithLoad reports whether the schema accepts a file. It fails the test if the schema refuses one that Load accepts.
func compareWithLoad(t *testing.T, origin, text string) bool {
	t.Helper()
	refusal := validate(text)
	if refusal == nil {
		return true
	}

	if _, _, err := config.Load(config.Options{Text: text, Environ: []string{}}); err == nil {
		t.Errorf("%s: only the schema refuses %s: %v", origin, text, refusal)
	}
	return false
}

// fileWith returns a file that has a value at the path of a key, and the keys that are required beside it.
func fileWith(k config.Key, value string) string {
	required := map[string][]string{
		"":                     {"source: {name: app}"},
		"streams[]":            {"name: S"},
		"outboxes[]":           {"table: public.outbox"},
		"outboxes[].feature":   {"table: public.features"},
		"outboxes[].published": {"column: state", "pending: new", "done: sent"},
		"tables[]":             {"table: public.shops", "columns: [name]"},
	}
	if k.Kind == "feature" {
		required["outboxes[]"] = append(required["outboxes[]"], "kind: feature", "feature: {table: public.features}")
	}

	names := strings.Split(k.Path, ".")
	for i, step := range slices.Backward(names) {
		name, isList := strings.CutSuffix(step, "[]")
		if isList {
			value = "[" + value + "]"
		}

		group := strings.Join(names[:i], ".")
		others := slices.DeleteFunc(required[group], func(entry string) bool { return strings.HasPrefix(entry, name+":") })
		value = "{" + strings.Join(append(others, name+": "+value), ", ") + "}"
	}
	return value
}

func allKeys() []config.Key {
	keys := config.Keys()
	for _, k := range config.Keys() {
		if k.Secret {
			keys = append(keys, config.Key{Path: k.Path + "_file"})
		}
	}
	return keys
}

func TestSchemaAcceptsEveryFormThatLoadReads(t *testing.T) {
	forms := []string{
		`null`, `""`, `a`, `keys.go`, `0`, `1`, `2.0`, `1.5`, `010`, `" +2 "`, `true`, `Yes`, `2026-01-01`, `1 day`, `1h 30m`, `1.5 Gi`, `60 %`, `Warning`,
		`[]`, `[a, 1, true]`, `[null]`, `[1, "2"]`, `[{a: 1}]`, `{}`, `{a: b}`, `{1: 2.5}`, `{a: null}`, `{a: [1, null]}`,
		`{column: 1}`, `{columns: a}`, `{a: {column: b, path: c, default: 0}}`,
	}

	for _, k := range append(allKeys(), config.Key{Path: "outboxes[].published"}, config.Key{Path: "streams"}, config.Key{Path: "nats.tls"}) {
		for _, value := range forms {
			compareWithLoad(t, k.Path, fileWith(k, value))
		}

		valid := []string{k.Default}
		for _, value := range k.Values {
			valid = append(valid, `"`+value+`"`, `" `+strings.ToUpper(value)+`"`)
		}
		for _, value := range valid {
			if err := validate(fileWith(k, value)); err != nil {
				t.Errorf("%s: %s: %v", k.Path, value, err)
			}
		}
	}
}

func TestSchemaAcceptsAnchors(t *testing.T) {
	mustLoad(t, "{source: {name: &name app}, slot: {name: *name}, monitor: {warn: &warn {age: 1m}, critical: {<<: *warn, age: 1h}}}")
}

func TestSchemaRefusesAMisspeltKeyAtEveryLevel(t *testing.T) {
	for _, k := range allKeys() {
		for level := range strings.Count(k.Path, ".") + 1 {
			names := strings.Split(k.Path, ".")
			names[level] = "x" + names[level]
			if text := fileWith(config.Key{Path: strings.Join(names, ".")}, "null"); validate(text) == nil {
				t.Errorf("the schema accepts %s", text)
			}
		}
	}
}

func TestSchemaRefusesWrongValues(t *testing.T) {
	for path, value := range map[string]string{
		"source.kind":                "pol",
		"slot.create":                "maybe",
		"retention.keep":             "7",
		"poll.batch":                 "many",
		"publish.max_row":            "large",
		"monitor.warn.used":          "50",
		"outboxes[].columns.payload": "{colum: body}",
		"streams":                    "{name: S}",
		"outboxes[].headers":         "{Tenant: {colum: tenant}}",
	} {
		if text := fileWith(config.Key{Path: path}, value); compareWithLoad(t, path, text) {
			t.Errorf("the schema accepts %s", text)
		}
	}
}
