package migrations

import (
	"regexp"
	"slices"
)

// SchemaScript is Script with only the migrations that are For these outboxes.
//
// Deprecated: Use [Script]. An application with its own outboxes needs no migration.
func SchemaScript(outboxes []string) (string, error) {
	return script(slices.DeleteFunc(All(), func(m Migration) bool { return !m.For(outboxes) }), false)
}

// For reports whether the migration concerns one of the outboxes, given as schema.table, or needs nothing but schema tidegate.
//
// Deprecated: Use [Migration.Makes].
func (m Migration) For(outboxes []string) bool {
	text, err := m.sql()
	if err != nil {
		return false
	}
	tables := publicTable.FindAllString(text, -1)
	if len(tables) == 0 {
		return !m.PostGIS
	}
	return slices.ContainsFunc(tables, func(table string) bool { return slices.Contains(outboxes, table) })
}

var publicTable = regexp.MustCompile(`\bpublic\.\w+`)
