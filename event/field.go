package event

import (
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// Field says where a value comes from: Column, Columns or, without either, the constant Value.
type Field struct {
	Column string
	// Path names a member of the JSON in Column, such as order.items[0].id or headers."app.tenant".
	Path  string
	Value string
	// Before and After select the text up to, or after, the first occurrence of a separator. If the text has none, Before selects
	// all of it, and After finds no value.
	Before, After string
	// Default replaces NULL and a missing value.
	Default *string
	// Columns become the members of a JSON object. As the aggregate id they become a PostgreSQL array, such as {acme,1}.
	Columns []string
	// Decode is "base64" if the text encodes the value, "none" if a string at Path keeps its quotes and escapes, else "".
	// Only the payload can have it. Default is taken as it is.
	Decode string
}

// The values of Field.Decode.
const (
	decodeBase64 = "base64"
	decodeNone   = "none"
)

// HeaderField is a header that the configuration adds to each message.
type HeaderField struct {
	Name string
	Field
}

// IsColumn reports whether the value is that of Column, unchanged.
func (f Field) IsColumn() bool { return f.Column != "" && !f.converts() }

// Reads returns the columns that the value is made of. Callers must not change them.
func (f Field) Reads() []string {
	if f.Column != "" {
		return []string{f.Column}
	}
	return f.Columns
}

func (f Field) converts() bool {
	return f.Path != "" || f.Before != "" || f.After != "" || f.Default != nil || f.Decode != ""
}

// Validate returns what is wrong with f in any table.
func (f Field) Validate() error {
	column := f.Column != ""
	columns := len(f.Columns) > 0
	value := f.Value != ""
	switch {
	case !column && !columns && !value:
		return errors.New("needs a column or a value")
	case column && columns, value && (column || columns):
		return errors.New("has more than one of column, columns and value")
	case !column && f.converts():
		return errors.New("has path, default, before, after or decode without column")
	case f.Before != "" && f.After != "":
		return errors.New("has both before and after")
	case f.Decode != "" && f.Decode != decodeBase64 && f.Decode != decodeNone:
		return errors.New("has a decode other than base64 or none")
	case f.Decode == decodeNone && f.Path == "":
		return errors.New("has decode: none without path")
	case slices.Contains(f.Columns, "") || hasRepeats(f.Columns):
		return errors.New("has an empty or repeated name in columns")
	}
	_, err := jsonpath.Parse(f.Path)
	return err
}

func hasRepeats(names []string) bool {
	distinct := slices.Compact(slices.Sorted(slices.Values(names)))
	return len(distinct) < len(names)
}
