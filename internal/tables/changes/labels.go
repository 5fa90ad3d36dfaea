package changes

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

// In the catalog, an enum label that was added and then renamed cannot be told from one that was only added. But consumers may have
// rows with its first name. So new labels are collected from streamed rows, and later compared with the catalog.

// Enum is a column, or a field within one, that holds values of an enum.
type Enum struct {
	Column string
	// Path lists the fields of composite types that lead to the enum. An array needs no step.
	Path   []string
	Labels []string
}

// digest identifies a label without showing it.
func (e *Enum) digest(label string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", e.Column, e.Path, label))
	return hex.EncodeToString(sum[:8])
}

func digestsOf(enums []Enum) map[string]bool {
	all := map[string]bool{}
	for _, e := range enums {
		for _, label := range e.Labels {
			all[e.digest(label)] = true
			all[e.digest(strings.ToValidUTF8(label, "\uFFFD"))] = true // as Find sees it within an array or a composite
		}
	}
	return all
}

// LabelFinder finds the labels in streamed rows that the enums did not have when the session began.
type LabelFinder struct {
	columns []Column
	enums   []Enum
	// at has for each of enums its index in columns, or -1.
	at []int
	// known holds the digests of the labels that were met so far.
	known map[string]bool
	// values has for each of enums some values without a new label, so that they are not parsed again.
	values []map[string]bool
}

const maxKnownValues, maxKnownBytes = 1024, 256

// NewLabelFinder returns a finder for rows of some columns. It ignores the enums of other columns.
func NewLabelFinder(columns []Column, enums []Enum) *LabelFinder {
	f := &LabelFinder{columns: columns, enums: enums, known: digestsOf(enums)}
	for _, e := range enums {
		f.at = append(f.at, slices.IndexFunc(columns, func(c Column) bool { return c.Name == e.Column }))
		f.values = append(f.values, map[string]bool{})
	}
	return f
}

// Find returns the digests of the labels in a row that it has not met before. The row may be nil.
// It remembers them, so each digest is returned once, and the caller must not drop it. It is not safe for concurrent use.
func (f *LabelFinder) Find(row decoder.Tuple) (found []string) {
	if row == nil {
		return nil
	}
	for n, i := range f.at {
		hasValue := i >= 0 && row[i].Kind == decoder.ValueText
		if !hasValue || f.values[n][string(row[i].Data)] {
			continue
		}
		var value any = string(row[i].Data)
		if t := f.columns[i].Type; t.Kind != pgjson.Text {
			_ = json.Unmarshal(t.Append(nil, row[i].Data), &value) // otherwise the text is an unknown label, and the table is copied
		}
		for _, label := range labelsIn(value, f.enums[n].Path) {
			if d := f.enums[n].digest(label); !f.known[d] {
				f.known[d] = true
				found = append(found, d)
			}
		}
		if len(f.values[n]) < maxKnownValues && len(row[i].Data) <= maxKnownBytes {
			f.values[n][string(row[i].Data)] = true
		}
	}
	return found
}

// labelsIn returns the strings at an Enum.Path in decoded JSON. A string counts even before the path has ended.
func labelsIn(value any, path []string) (labels []string) {
	switch value := value.(type) {
	case string:
		return []string{value}
	case []any:
		for _, element := range value {
			labels = append(labels, labelsIn(element, path)...)
		}
	case map[string]any:
		if len(path) > 0 {
			return labelsIn(value[path[0]], path[1:])
		}
	}
	return labels
}

// followLabels forgets the streamed labels, and returns why the table needs a copy, or "".
func (s *State) followLabels(seen Seen) (why string) {
	if len(s.Labels) > 0 {
		exists := digestsOf(seen.Enums)
		if slices.ContainsFunc(s.Labels, func(d string) bool { return !exists[d] }) {
			why = renamedLabel
		}
	}
	s.Labels = nil
	return why
}

// lostValue returns why a table is suspended if a rename may have taken a value from its filter, or "". A copy would make consumers delete
// those rows. A value that is yet to be added is no problem.
func (s *State) lostValue(seen Seen) string {
	renamed := !strings.HasPrefix(seen.Signature.Labels, s.Signature.Labels)
	if seen.Lacking == "" || !renamed || s.Signature.Routing != seen.Signature.Routing {
		return ""
	}
	return renamedLabel + ", and " + seen.Lacking + "; to fix it: write the new name there, or remove the value, and restart the bridge"
}
