package parking

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// joiner joins the parts of a storedContent. It replaces a string above a length with changes.Unknown, without ever holding it.
type joiner struct {
	// longest is that length in bytes, or 0 for no limit.
	longest int
	data    []byte
	// dropped is set once a string was replaced.
	dropped bool

	// begin is the index in data at which the content of the current string begins. It is 0 outside a string.
	begin int
	// escaped is set after a backslash, and skipping in the rest of a string that was replaced.
	escaped, skipping bool
}

// mostReserved is how many bytes a joiner makes room for at once, however many parts an entry claims.
const mostReserved = 128 << 20

// add appends a part. left is the number of parts from this one on.
func (j *joiner) add(part []byte, left int) {
	if cap(j.data)-len(j.data) < len(part) && !j.skipping {
		j.data = slices.Grow(j.data, min(left*len(part), cmp.Or(j.longest, mostReserved)+len(part)))
	}
	if j.longest == 0 {
		j.data = append(j.data, part...)
		return
	}
	for _, c := range part {
		switch {
		case j.escaped:
			j.escaped = false
		case c == '\\':
			j.escaped = true
		case c == '"' && j.begin == 0:
			j.begin = len(j.data) + 1
		case c == '"':
			j.begin, j.skipping = 0, false
		}
		if j.skipping {
			continue
		}
		j.data = append(j.data, c)
		if j.begin > 0 && len(j.data)-j.begin > j.longest {
			j.drop()
		}
	}
}

// drop replaces the current string, and skips the rest of it.
func (j *joiner) drop() {
	before, asBytes := bytes.CutSuffix(j.data[:j.begin], []byte(`"bytes":"`))
	if asBytes {
		before = append(before, `"text":"`...)
	}
	j.data = slices.Concat(before, []byte(changes.Unknown))
	j.skipping = true
	j.dropped = true
}
