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
	// at is the column's index in a row.
	at int
	// values holds the accepted values as PostgreSQL prints them, without padding.
	values map[string]bool
}

// Selects reports whether Table.Only includes a row. NULL matches only Null. A row that cannot be judged is included, so that Fill
// reports it.
func (b *Binding) Selects(row decoder.Tuple) bool {
	if len(row) != b.width {
		return true
	}
	for _, f := range b.filters {
		v := row[f.at]
		switch v.Kind {
		case decoder.ValueNull:
			if !f.values[Null] {
				return false
			}
		case decoder.ValueText:
			text := unpadded(b.columns[f.at].TypeOID, v.Data)
			if !f.values[string(text)] {
				return false
			}
		}
	}
	return true
}

// bindOnly adds every filter of Table.Only that fits the table, and returns the error of the first that does not.
func (b *Binding) bindOnly() (wrong error) {
	for _, name := range slices.Sorted(maps.Keys(b.table.Only)) {
		err := b.addFilter(name)
		wrong = cmp.Or(wrong, err)
	}
	return wrong
}

func (b *Binding) addFilter(name string) error {
	n, err := b.addInput(name, "only")
	if err != nil {
		return err
	}
	f := filter{at: b.inputs[n].at, values: map[string]bool{}}
	oid := b.inputs[n].TypeOID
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

// printed returns a configured value as PostgreSQL prints it for a type. If the value does not fit, or the type cannot be filtered, want is
// not empty, and says for an error message what is expected. The caller removes padding: see unpadded.
func printed(oid uint32, value string) (text, want string) {
	if value == Null {
		return Null, ""
	}
	lower := strings.ToLower(value)
	switch oid {
	case oidBool:
		switch lower {
		case "t", "true", "yes", "y", "on", "1":
			return "t", ""
		case "f", "false", "no", "n", "off", "0":
			return "f", ""
		}
		return "", "true or false"
	case oidInt2, oidInt4, oidInt8, oidNumeric:
		return printedNumber(oid, value)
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

// printedNumber is printed for the integer types and numeric.
func printedNumber(oid uint32, value string) (text, want string) {
	const decimal = "a decimal number of the column's type"
	m := numberForm.FindStringSubmatch(value)
	if m == nil {
		return "", decimal
	}
	integer := m[1] + m[2]
	fraction := m[3]
	if fraction != "" && oid != oidNumeric {
		return "", decimal
	}
	if strings.Trim(value, "-0.") == "" {
		return "0", ""
	}
	return integer + fraction, ""
}
