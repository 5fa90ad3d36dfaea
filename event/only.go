package event

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Null stands for SQL's NULL among the values of Table.Only. No text in PostgreSQL is equal to it.
const Null = "\x00"

// filter is an entry of Table.Only.
type filter struct {
	at     int
	values map[string]bool // as PostgreSQL prints them, without padding
}

// Selects reports whether Table.Only includes a row. NULL matches only Null. A row that cannot be judged is included, so that Fill
// reports it.
func (b *Binding) Selects(row decoder.Tuple) bool {
	if len(row) != b.width {
		return true
	}
	for _, f := range b.filters {
		v := row[f.at]
		if v.Kind == decoder.ValueNull && !f.values[Null] || v.Kind == decoder.ValueText && !f.values[string(unpadded(b.columns[f.at].TypeOID, v.Data))] {
			return false
		}
	}
	return true
}

func (b *Binding) bindOnly() (wrong error) {
	for _, name := range slices.Sorted(maps.Keys(b.table.Only)) {
		wrong = cmp.Or(wrong, b.addFilter(name))
	}
	return wrong
}

func (b *Binding) addFilter(name string) error {
	n, err := b.addInput(name, "only")
	if err != nil {
		return err
	}
	f, oid := filter{at: b.inputs[n].at, values: map[string]bool{}}, b.inputs[n].TypeOID
	for _, value := range b.table.Only[name] {
		text, want := printed(oid, value)
		if want != "" {
			return &SchemaError{Table: b.table.Name, Column: name, Reason: fmt.Sprintf("cannot be compared with %q in only: want %s", value, want)}
		}
		f.values[string(unpadded(oid, []byte(text)))] = true
	}
	b.filters = append(b.filters, f)
	return nil
}

// unpadded removes the trailing spaces or zeros that PostgreSQL ignores in comparisons.
func unpadded(oid uint32, text []byte) []byte {
	switch {
	case oid == oidBpchar:
		return bytes.TrimRight(text, " ")
	case oid == oidNumeric && bytes.IndexByte(text, '.') >= 0:
		return bytes.TrimRight(bytes.TrimRight(text, "0"), ".")
	}
	return text
}

var (
	numberForm = regexp.MustCompile(`^(?:\+|(-))?0*(\d+)(\.\d+)?$`)
	uuidForm   = regexp.MustCompile(`^([\da-f]{8})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{12})$`)
)

// printed returns a configured value as PostgreSQL prints it for a type, or else what is wanted.
func printed(oid uint32, value string) (text, want string) {
	if value == Null {
		return Null, ""
	}
	switch lower := strings.ToLower(value); oid {
	case oidBool:
		if i := slices.Index([]string{"t", "f", "true", "false", "yes", "no", "y", "n", "on", "off", "1", "0"}, lower); i >= 0 {
			return string("tf"[i%2]), ""
		}
		return "", "true or false"
	case oidInt2, oidInt4, oidInt8, oidNumeric:
		m := numberForm.FindStringSubmatch(value)
		if m == nil || m[3] != "" && oid != oidNumeric {
			return "", "a decimal number of the column's type"
		}
		if strings.Trim(value, "-0.") == "" {
			return "0", ""
		}
		return m[1] + m[2] + m[3], ""
	case oidUUID:
		if m := uuidForm.FindStringSubmatch(lower); m != nil {
			return strings.Join(m[1:], "-"), ""
		}
		return "", "a uuid"
	case oidText, oidVarchar, oidBpchar, oidChar, oidName, 0: // for 0 see typeOf
	default:
		if oid < oidFirstOfUsers {
			return "", "a column of type text, boolean, integer, numeric or uuid, or an enum"
		}
	}
	return value, ""
}
