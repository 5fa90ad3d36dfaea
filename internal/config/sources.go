package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

// Defaults for the two lists: the table that the migrations create, and a stream for it.
const (
	defaultStream = "OUTBOX"
	defaultOutbox = "public.outbox"
)

// hasItems reports whether path is a list of groups of keys.
func hasItems(path string) bool { return path == "streams" || path == "outboxes" || path == "tables" }

func (l *loader) addDefaultLists() {
	l.addGroup("", map[string]any{
		"streams":  []any{map[string]any{"name": defaultStream}},
		"outboxes": []any{map[string]any{"table": defaultOutbox}},
	}, func(string) string { return "default" })
}

// addFile adds the values of the file named, or of DefaultFile if that is "". A text that is not empty takes the place of the file's content. It
// returns false only if no file is named and DefaultFile does not exist. Every other failure is recorded as a problem.
func (l *loader) addFile(named, text string) bool {
	l.source++
	name := cmp.Or(named, DefaultFile)
	var err error
	data := []byte(text)
	if text == "" {
		data, err = ReadFile(name, maxFile)
	}
	if errors.Is(err, fs.ErrNotExist) && named == "" {
		return false
	}
	if err != nil {
		l.sourceProblem(MaskMisplaced(name), reason(err), "name a readable file with --config")
		return true
	}

	o := outline{lines: map[string]int{}}
	values, err := parseFile(data, &o)
	if err != nil {
		hint := yamlHint
		if len(o.open) > 0 {
			hint = "delete the line with " + questionTag + " where you have chosen an answer"
		}
		l.sourceProblem(name, yamlReason(string(data), err), hint)
		return true
	}

	l.addGroup("", values, func(path string) string { return place(name, o.lines, path) })
	for _, path := range o.open {
		l.failed[path] = true
		l.problems = append(l.problems, Problem{
			Key: path, Origin: place(name, o.lines, path), Reason: "is a question that tidegate init could not answer",
			Hint: "replace the line with one of the answers below it, or repeat your tidegate init command on a terminal, with --force, which overwrites the file",
		})
	}
	for _, p := range o.doubts {
		p.Origin = place(name, o.lines, p.Key)
		l.warnings = append(l.warnings, p)
	}
	return true
}

// addEnvironment adds the variables of the keys. An empty variable counts as not set, because compose files and charts pass
// empty variables for options that are left open.
func (l *loader) addEnvironment(environ map[string]string) {
	l.source++
	paths := map[string]string{envPrefix + "STREAMS": "streams", envPrefix + "OUTBOXES": "outboxes", envPrefix + "TABLES": "tables"}
	for path, k := range l.keys {
		if k.Env() != "" {
			paths[k.Env()] = path
		}
	}

	for name, text := range environ {
		if text == "" || !isMeantAsKey(name) {
			continue
		}
		path, known := paths[name]
		if !known {
			l.unknown(name, "environment", slices.Sorted(maps.Keys(paths)), "")
			continue
		}

		origin := "environment " + name
		l.values[path] = value{text, origin, l.source}
		if hasItems(path) {
			l.addJSONList(path, text, origin)
		}
	}
}

// isMeantAsKey reports whether a variable has tidegate's prefix and no other purpose.
func isMeantAsKey(name string) bool {
	if !strings.HasPrefix(name, envPrefix) || name == FileVariable {
		return false
	}
	return !matches(`^TIDEGATE_(PORT|PORT_.*|SERVICE_HOST|SERVICE_PORT.*)$`, name) // Kubernetes sets these for a service named tidegate
}

// addJSONList adds a list that a variable contains.
func (l *loader) addJSONList(path, text, origin string) {
	var items []any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // so that none is rounded
	if err := d.Decode(&items); err != nil || d.Decode(new(any)) != io.EOF {
		l.problem(path, "is not a JSON list", `write it like [{"name": "OUTBOX"}]`)
		return
	}
	if len(items) > maxItems {
		l.problem(path, fmt.Sprintf("has more than the limit of %d items", maxItems), "divide them among several sources")
		return
	}
	l.add(path, items, func(string) string { return origin })
}

// addFlags adds the flags that were set.
func (l *loader) addFlags(flags *pflag.FlagSet) {
	l.source++
	if flags == nil {
		return
	}
	for path, k := range l.keys {
		if k.Flag == "" || !flags.Changed(k.Flag) {
			continue
		}
		if flag := flags.Lookup(k.Flag); flag.Annotations[keyAnnotation] != nil {
			l.values[path] = value{flag.Value.String(), "flag --" + k.Flag, l.source}
		}
	}
}

const (
	notAList = "is not a list"
	listForm = "write one item per line, each after a dash"
)

// add records what a source contains at path: the value of a key, a group of keys, or a list.
func (l *loader) add(path string, raw any, origin func(path string) string) {
	if raw == nil { // as if the key was missing
		return
	}
	l.values[path] = value{raw, origin(path), l.source}

	key, isKey := l.keys[withoutIndex(path)]
	group, isGroup := raw.(map[string]any)
	items, isList := raw.([]any)
	switch {
	case isKey:
		l.addKey(key, path, origin)
	case hasItems(path) && isList:
		l.addList(path, items, origin)
	case hasItems(path):
		l.problem(path, notAList, listForm)
	case isGroup:
		l.addGroup(path, group, origin)
	case withoutIndex(path) == "outboxes[].published": // short for published.column
		l.add(path+".column", raw, origin)
	default:
		l.problem(path, "is a value where keys are expected", "write keys below it, such as "+l.exampleBelow(path))
	}
}

// addKey checks that the value of a key has a shape that the key takes, and records the entries of a map.
func (l *loader) addKey(key Key, path string, origin func(path string) string) {
	group, isGroup := l.values[path].raw.(map[string]any)
	_, isList := l.values[path].raw.([]any)
	switch {
	case key.field.Kind() == reflect.Map:
		l.require(isGroup, path, "is not a group of names with values", "write it like {name: value}")
		for name, entry := range group {
			child := path + "." + shorten(name)
			l.values[child] = value{entry, origin(child), l.source}
		}
	case key.field == reflect.TypeFor[[]int]():
		l.require(isList, path, notAList, listForm)
	case key.field.Kind() == reflect.Slice: // one name, or a list of them
	case key.isField() && isGroup: // parseField checks it
	case isGroup || isList:
		l.problem(path, "takes one value", "write the value after the key, in quotes if it begins with { or [")
	}
}

// addGroup adds the entries of the group at path, which is "" for the top level. A name with a dot is unknown, even if it spells the path of a
// key. An unknown name is masked if it may be a secret.
func (l *loader) addGroup(path string, group map[string]any, origin func(path string) string) {
	known := keysAndGroups()
	for _, name := range slices.Sorted(maps.Keys(group)) {
		child := join(path, name)
		_, isKey := l.keys[withoutIndex(child)]
		exists := isKey || slices.Contains(known, withoutIndex(child))
		if exists && !strings.Contains(name, ".") {
			l.add(child, group[name], origin)
			continue
		}

		// A name without a value may be a piece of the value before it.
		isBare := group[name] == nil
		at := origin(child)
		maySplitSecret := isBare && l.hasSecrets(path) // as in {password:a} and {password: a,b}
		if maySplitSecret || MaskMisplaced(name) == mask {
			child = join(path, mask)
		}
		note := ""
		if isBare && strings.Contains(path, "[") { // as b in {order_by: a, b}
			note = "; " + afterComma
		}
		l.unknown(child, at, known, note)
	}
}

// addList records the items of a list, which replaces the whole list of a weaker source.
func (l *loader) addList(path string, items []any, origin func(path string) string) {
	maps.DeleteFunc(l.values, func(p string, _ value) bool { return strings.HasPrefix(p, path+"[") })
	l.values[path], l.items[path] = value{nil, origin(path), l.source}, len(items)
	for i, item := range items {
		l.add(fmt.Sprintf("%s[%d]", path, i), item, origin)
	}
}

// exampleBelow returns the name of a key in a group.
func (l *loader) exampleBelow(group string) string {
	keys := slices.Sorted(maps.Keys(l.keys))
	i := slices.IndexFunc(keys, func(key string) bool { return strings.HasPrefix(key, withoutIndex(group)+".") })
	return lastName(keys[i])
}

// parseFile returns the values of a YAML document, and fills in its outline.
// An empty document has no values, and is no error. o.read corrects nodes, so it must run before they are decoded.
func parseFile(data []byte, o *outline) (values map[string]any, err error) {
	d := yaml.NewDecoder(bytes.NewReader(data))
	var doc yaml.Node
	if err := d.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := d.Decode(new(yaml.Node)); err == nil {
		return nil, errors.New("contains more than one YAML document")
	}

	if len(doc.Content) == 0 || doc.Content[0].Tag == "!!null" {
		return map[string]any{}, nil
	}
	if doc.Content[0].Kind != yaml.MappingNode {
		return nil, errors.New("has no keys at the top level")
	}

	if err := o.read("", doc.Content[0], 0); err != nil {
		return nil, err
	}
	err = doc.Decode(&values)
	return values, err
}

// place returns the file and line of a path, or of the nearest enclosing key that the file contains.
func place(name string, lines map[string]int, path string) string {
	for p := path; p != ""; p = p[:max(strings.LastIndexAny(p, ".["), 0)] {
		if n := lines[p]; n > 0 {
			return fmt.Sprintf("%s:%d", name, n)
		}
	}
	return name
}

// reason returns the cause of an operating system error, without the file name, which is printed next to it.
func reason(err error) string { return cmp.Or(errors.Unwrap(err), err).Error() }
