package config

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/router"
)

const tableColumns = "tables[].columns"

// PublishedName returns the name that a column of the table has in messages.
func (t Table) PublishedName(column string) string { return cmp.Or(t.names[column], column) }

// setTableColumns sets Table.Columns. deriveTables sets the published names.
func (l *loader) setTableColumns(path string, field reflect.Value) {
	columns, _, err := parseTableColumns(l.values[path].raw)
	if err != nil {
		l.problem(path, err.reason, err.hint)
		return
	}
	field.Set(reflect.ValueOf(columns))
}

// parseTableColumns reads tables[].columns. Each item is a column, or {name: column}. names is nil if no column has another name.
// It maps a column to its published name, which is the reverse of how an item is written.
func parseTableColumns(raw any) (columns []string, names map[string]string, err *valueError) {
	const hint = "write it like [name, {owner: owner_name}], which publishes the column owner_name as owner"
	for _, item := range asList(raw) {
		name := ""
		pair, isPair := item.(map[string]any)
		if isPair && len(pair) != 1 {
			return nil, nil, &valueError{"has braces that do not hold exactly one name with its column", hint}
		}
		for key, value := range pair { // its only entry
			name, item = key, value
		}

		column, isText := item.(string)
		if !isText {
			return nil, nil, &valueError{"has an item that is neither a column nor a name with its column", hint + "; put a number, a date, true, false or null in quotes"}
		}
		if isPair && !fitsName(name) {
			return nil, nil, &valueError{"has a published name that is empty or longer than 63 bytes", hint}
		}

		columns = append(columns, column)
		if isPair && name != column {
			if names == nil {
				names = map[string]string{}
			}
			names[column] = name
		}
	}
	return columns, names, nil
}

// shownColumns returns tables[].columns in the form that parseTableColumns reads.
func shownColumns(columns []string, names map[string]string) []any {
	items := make([]any, len(columns))
	for i, column := range columns {
		items[i] = column
		if names[column] != "" {
			items[i] = map[string]string{names[column]: column}
		}
	}
	return items
}

// NameClash describes two different columns that have the same published name. It returns "" if there are none.
func (t Table) NameClash(columns []string) string {
	for i, column := range columns {
		name := t.PublishedName(column)
		if at := slices.IndexFunc(columns[:i], func(c string) bool { return c != column && t.PublishedName(c) == name }); at >= 0 {
			return "columns " + columns[at] + " and " + column + " are both published as " + name
		}
	}
	return ""
}

func (l *loader) checkPublishedNames(path string, t Table) {
	columns := slices.Concat(t.Key, t.Columns)
	if t.Geometry != "" && t.Geometry != NoGeometry {
		columns = append(columns, t.Geometry)
	}
	clash := t.NameClash(columns)
	l.require(clash == "", path, "uses a name twice: "+clash, "give one of them another name")
}

// withPublishedNames returns a subject template that names columns as the key of a message does, which is how the router finds them.
func (t Table) withPublishedNames(subject string) string {
	var pairs []string
	for _, column := range router.Columns(subject) {
		pairs = append(pairs, "{column:"+column+"}", "{column:"+t.PublishedName(column)+"}")
	}
	return strings.NewReplacer(pairs...).Replace(subject)
}

// SubjectOutside describes a column that the subject names and the table's key lacks, and the fix. Both are "" if there is none.
func (t Table) SubjectOutside(key []string) (seen, fix string) {
	for _, column := range router.Columns(t.Subject) {
		if slices.Contains(key, column) {
			continue
		}
		seen = "names column " + column + ", which is not in the key (" + strings.Join(key, ", ") + ")"
		if i := slices.IndexFunc(key, func(c string) bool { return t.PublishedName(c) == column }); i >= 0 {
			return seen, "write {column:" + key[i] + "} in tables[].subject: it takes the name that the column has in the table"
		}
		return seen, "name a column of the key in tables[].subject, or set tables[].key to [" + column + ", " + strings.Join(key, ", ") +
			"], which needs a unique index and a replica identity with those columns"
	}
	return "", ""
}
