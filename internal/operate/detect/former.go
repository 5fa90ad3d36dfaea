package detect

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
)

// ofSourceKind lists the keys and groups of an outbox that need other values with the other source kind.
var ofSourceKind = []string{"order_by", "due", "rows", "time_zone", "geometry", "published"}

// isBelow reports whether a key is a group's, or is the group.
func isBelow(key, group string) bool { return strings.HasPrefix(key+".", group+".") }

// fitting returns the keys of an item whose columns the table still has, and a note about the others, or "".
func fitting(item config.FormerItem, columns []string) (keys map[string]any, note string) {
	keys = map[string]any{}
	var lost []string
	for _, key := range slices.Sorted(maps.Keys(item.Keys)) {
		if len(without(item.Reads(key), columns...)) == 0 {
			keys[key] = item.Keys[key]
		} else {
			lost = append(lost, key)
		}
	}
	if lost != nil {
		note = "Not kept from the former file, because the table lacks a column that they name: " + strings.Join(lost, ", ") + "."
	}
	return keys, note
}

// Keep copies the outbox's keys from the file that is overwritten. They replace guesses, and answer questions.
// Call it on the result of For. sameKind means that the source kind stays.
func Keep(f *Find, item config.FormerItem, sameKind bool) {
	if item.Kind != f.Kind {
		return
	}
	keys, note := fitting(item, f.columnNames)
	if note != "" {
		f.note(note)
	}

	maps.DeleteFunc(keys, func(key string, _ any) bool {
		lacksMark := isBelow(key, "published") && keys["published.column"] == nil
		isOfOtherKind := !sameKind && slices.ContainsFunc(ofSourceKind, func(group string) bool { return isBelow(key, group) })
		return lacksMark || isOfOtherKind
	})
	if column := keys["published.column"]; column != nil {
		f.forget("published")
		f.Marks = fmt.Sprint(column) != "" && (keys["published.pending"] == nil || keys["published.done"] != nil)
	}
	if due, isNew := f.Keys["due"].(string); isNew && keys["due"] == nil && keys["order_by"] != nil {
		keys["order_by"] = distinct([]string{due}, item.Reads("order_by"))
	}
	maps.Copy(f.Keys, keys)

	mayBeInUse := sameKind && item.Complete && note == ""
	var open []config.Question
	for _, q := range f.Questions {
		switch unchanged, offersSQL := q.WithoutSQL(); {
		case slices.ContainsFunc(slices.Collect(maps.Keys(keys)), func(key string) bool { return isBelow(key, q.Key) }):
		case offersSQL && mayBeInUse:
			f.Keys[q.Key] = unchanged.Value
		default:
			open = append(open, q)
		}
	}
	f.Questions = open
}

// keptKeys returns the keys that a table has in the file that is overwritten, except columns. It notes those that no longer fit.
func (t *Table) keptKeys(r *catalog.Relation, item config.FormerItem) map[string]any {
	item.Keys = maps.Clone(item.Keys)
	delete(item.Keys, "columns")
	if name, _ := item.Keys["geometry"].(string); name != config.NoGeometry && !r.Column(name).Spatial {
		delete(item.Keys, "geometry")
	}

	keys, note := fitting(item, r.Names(func(catalog.Attribute) bool { return true }))
	if note != "" {
		t.Notes = append(t.Notes, note)
	}
	return keys
}

// keepColumns takes those columns of the former file that the table still has, with their published names, and returns them.
func (t *Table) keepColumns(r *catalog.Relation, item config.FormerItem) (columns []string) {
	all, listed := r.Names(func(catalog.Attribute) bool { return true }), item.Reads("columns")
	written, isList := item.Keys["columns"].([]any)
	if !isList {
		written = []any{item.Keys["columns"]}
	}

	kept := []any{}
	for i, name := range listed {
		if slices.Contains(all, name) {
			kept, columns = append(kept, written[i]), append(columns, name)
		}
	}
	t.Keys["columns"] = kept

	t.noteColumns("Removed from columns, because the table no longer has them", without(listed, all...)...)
	others := r.Names(func(a catalog.Attribute) bool { return !a.Spatial })
	t.noteColumns("Left out, as in the former file, until you add them to columns", without(others, slices.Concat(listed, t.Key)...)...)
	return columns
}
