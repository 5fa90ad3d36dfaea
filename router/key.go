package router

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/tidegate-cdc/tidegate/event"
)

// readKeyColumns reads the values of the key columns that the subject of a table names. The error is a *event.PoisonError. The values go to
// element.value, for appendSubject. A marker has no key, and needs none.
func (r *Route) readKeyColumns(ev *event.Event) error {
	for i := range r.subject {
		e := &r.subject[i]
		if e.token != keyColumn || r.marker {
			continue
		}
		var found bool
		e.value, found = appendKeyValue(e.value[:0], ev, e.text)
		if !found {
			return r.poison(ev, "", fmt.Sprintf("its subject needs %s, which was not in the table's key at the time of this change: "+
				"discard it, and run tidegate snapshot %s", e.text, r.config.Table.Name))
		}
	}
	return nil
}

// appendKeyValue appends the value that a column has in the aggregate id of a change. The id is one value, or a PostgreSQL array of
// several. The change's own member "key" names them in that order, so a parked change does not depend on the table's present key.
func appendKeyValue(dst []byte, ev *event.Event, name string) (_ []byte, found bool) {
	members := bytes.TrimPrefix(ev.Payload, []byte(`"key":{`))
	if member, _, more := cutItem(members, true); !more {
		return append(dst, ev.AggregateID...), hasName(member, name)
	}
	values := bytes.TrimPrefix(ev.AggregateID, []byte("{"))
	for more := true; more; {
		var member, value []byte
		member, members, more = cutItem(members, true)
		value, values, _ = cutItem(values, false)
		if hasName(member, name) {
			return appendUnquoted(dst, value), true
		}
	}
	return dst, false
}

// cutItem returns the first item of a JSON object or a PostgreSQL array, whose opening brace is cut off. more reports whether another
// item follows.
func cutItem(list []byte, isJSON bool) (item, rest []byte, more bool) {
	depth, quoted := 0, false
	for i := 0; i < len(list); i++ {
		switch b := list[i]; {
		case b == '\\':
			i++
		case b == '"':
			quoted = !quoted
		case quoted:
		case depth == 0 && (b == ',' || b == '}'):
			return list[:i], list[i+1:], b == ','
		case isJSON && (b == '{' || b == '['):
			depth++
		case isJSON && (b == '}' || b == ']'):
			depth--
		}
	}
	return list, nil, false
}

// hasName reports whether a member of a JSON object has a name.
func hasName(member []byte, name string) bool {
	written, _, _ := bytes.Cut(bytes.TrimPrefix(member, []byte(`"`)), []byte(`"`))
	if !bytes.Contains(written, []byte(`\`)) {
		return string(written) == name
	}
	token, _ := json.NewDecoder(bytes.NewReader(member)).Token()
	return token == name
}

// appendUnquoted appends the value of an element of a PostgreSQL array.
func appendUnquoted(dst, element []byte) []byte {
	for i := 0; i < len(element); i++ {
		if element[i] == '"' {
			continue
		}
		if element[i] == '\\' && i+1 < len(element) {
			i++
		}
		dst = append(dst, element[i])
	}
	return dst
}
