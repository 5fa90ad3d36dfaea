package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/router"
)

// DefaultSubject is the template of an outbox of events that names none.
const DefaultSubject = eventSubject

// Former is what a file says that init is about to overwrite.
type Former struct {
	// Kind is its source.kind, or "" if there is no such file.
	Kind string
	// Subjects has the template of each outbox by schema.table, and DefaultSubject for one that names none.
	Subjects map[string]string
	// Outboxes and Tables have the items of these lists by schema.table.
	Outboxes, Tables map[string]FormerItem
}

// FormerItem is an outbox or a table of such a file.
type FormerItem struct {
	// Kind is that of an outbox.
	Kind string
	// Keys has the valid values as they are written, by relative keys such as "columns.id". It lacks table and kind. It also lacks what depends
	// on the file's streams: stream, and a subject that begins with a placeholder.
	Keys map[string]any
	// Complete means that the item has no open question, and no invalid value.
	Complete bool
}

// ReadFormer reads a file, also one that is incomplete. The result is zero unless name is a regular file with YAML keys.
func ReadFormer(name string) Former {
	if !isRegular(name) {
		return Former{}
	}
	l := newLoader()
	l.addFile(name, "")
	if len(l.values) == 0 {
		return Former{}
	}

	written := maps.Clone(l.values)
	text := func(path string) string {
		s, _ := written[path].raw.(string)
		return s
	}
	tableOf := func(item string) string {
		table := cmp.Or(text(item+"table"), defaultOutbox)
		if !strings.Contains(table, ".") {
			return "public." + table
		}
		return table
	}
	former := Former{Kind: "wal", Subjects: map[string]string{}, Outboxes: map[string]FormerItem{}, Tables: map[string]FormerItem{}}
	if cleanValue(l.keys["source.kind"], text("source.kind")) == "poll" {
		former.Kind = "poll"
	}

	l.checkItems()
	for i := range l.items["outboxes"] {
		path := fmt.Sprintf("outboxes[%d].", i)
		item := l.formerItem(path, written)
		item.Kind = cmp.Or(text(path+"kind"), "event")
		former.Outboxes[tableOf(path)] = item
		former.Subjects[tableOf(path)] = cmp.Or(text(path+"subject"), DefaultSubject)
	}
	for i := range l.items["tables"] {
		path := fmt.Sprintf("tables[%d].", i)
		former.Tables[tableOf(path)] = l.formerItem(path, written)
	}
	return former
}

// checkItems records the problems of the lists. It forgets all other keys first, so that no file of a secret is read.
func (l *loader) checkItems() {
	maps.DeleteFunc(l.values, func(path string, _ value) bool {
		list, _, _ := strings.Cut(path, "[")
		return !hasItems(list) && path != "source.kind"
	})
	if l.items["streams"] == 0 {
		l.add("streams", []any{map[string]any{"name": defaultStream}}, func(string) string { return "default" })
	}
	if l.entries() <= maxEntries {
		cfg := l.decode()
		l.derive(cfg)
		l.check(cfg)
	}
}

// formerItem returns the item whose keys begin with prefix. written holds the values before they were decoded.
func (l *loader) formerItem(prefix string, written map[string]value) FormerItem {
	item := FormerItem{Keys: map[string]any{}, Complete: true}
	var failed []string
	for path := range l.failed {
		if key, isOwn := strings.CutPrefix(path, prefix); isOwn && key != "table" {
			failed, item.Complete = append(failed, key), false
		}
	}

	for path := range l.keys {
		key, isOfList := strings.CutPrefix(path, withoutIndex(prefix))
		raw := written[prefix+key].raw
		hasFailed := func(other string) bool { return strings.HasPrefix(other+".", key+".") }
		isWritten := isOfList && raw != nil
		if !isWritten || slices.Contains([]string{"table", "kind", "stream"}, key) || slices.ContainsFunc(failed, hasFailed) {
			continue
		}
		if key != "subject" || !strings.HasPrefix(fmt.Sprint(raw), "{") {
			item.Keys[key] = raw
		}
	}
	return item
}

// Reads returns the columns of its own table that a key of the item names.
func (item FormerItem) Reads(key string) (columns []string) {
	raw := item.Keys[key]
	group, _ := raw.(map[string]any)
	switch {
	case key == "columns":
		columns, _, _ = parseTableColumns(raw) // it is valid
	case key == "subject":
		columns = router.Columns(fmt.Sprint(raw))
	case key == "only":
		columns = slices.Sorted(maps.Keys(group))
	case key == "headers":
		for _, name := range slices.Sorted(maps.Keys(group)) {
			f, _ := parseField(group[name])
			columns = append(columns, f.Reads()...)
		}
	case strings.HasPrefix(key, "columns."):
		f, _ := parseField(raw) // "" is no field, and reads nothing
		columns = f.Reads()
	case slices.Contains([]string{"key", "order_by", "due", "published.column", "published.at"}, key):
		for _, name := range asList(raw) {
			columns = append(columns, fmt.Sprint(name))
		}
	}
	return slices.DeleteFunc(columns, func(name string) bool { return name == "" })
}
