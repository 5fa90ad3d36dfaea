package kvrecord

import (
	"bytes"
	"encoding/json"
	"strings"
)

// fields holds the members of a JSON object, byte for byte.
type fields map[string]json.RawMessage

// fieldsOf returns nil unless data is an object.
func fieldsOf(data []byte) (f fields) {
	if json.Unmarshal(data, &f) != nil {
		return nil
	}
	return f
}

// get returns the name under which a member is there. Like encoding/json, it prefers the exact name, and otherwise ignores case.
func (f fields) get(name string) (exact string, has bool) {
	if _, has := f[name]; has {
		return name, true
	}
	for other := range f {
		if strings.EqualFold(other, name) {
			return other, true
		}
	}
	return name, false
}

// keepUnknown returns next with the members of stored that understood lacks, at any depth of objects. understood is stored after it was
// decoded and encoded again. So a known field that next has cleared stays away, together with all that it held:
//
//	stored      {"asked":true,"of":{"id":"a","new":1},"newer":2}
//	understood  {"asked":true,"of":{"id":"a"}}
//	next        {"of":{"id":"b"}}
//	result      {"newer":2,"of":{"id":"b","new":1}}
//
// A known field that is stored with its zero value may count as unknown. That does no harm, because next wins if it has the field.
func keepUnknown(stored, understood, next json.RawMessage) (json.RawMessage, error) {
	if bytes.Equal(stored, understood) {
		return next, nil
	}
	known, merged := fieldsOf(understood), fieldsOf(next)
	if merged == nil {
		return next, nil
	}
	added := false
	for storedName, value := range fieldsOf(stored) {
		name, isKnown := known.get(storedName)
		nextValue, isSet := merged[name]
		switch {
		case isSet:
			kept, err := keepUnknown(value, known[name], nextValue)
			if err != nil {
				return nil, err
			}
			merged[name] = kept
			added = added || !bytes.Equal(kept, nextValue)
		case !isKnown:
			merged[name] = value
			added = true
		}
	}
	if !added {
		return next, nil
	}
	return json.Marshal(merged)
}
