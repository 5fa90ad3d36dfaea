package missing

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func keyAt(id string, n float64) string { return fmt.Sprint(id, "@", hour(n).UnixMicro()) }

// The message was stored at hour 1, for aggregate 1.
func TestAMessageUnderAnotherKeyNeedsEvidenceToBeThatOfARow(t *testing.T) {
	redated := PublishedAs{Redated: hour(2)}
	stillDated := PublishedAs{OtherIDs: true, Keys: outboxsql.KeyForm{Time: outboxsql.KeyColumn{Name: "created_at"}}}
	for _, c := range []struct {
		name, message, row string
		aggregate          uint64
		as                 PublishedAs
		want               bool
	}{
		{"the same key", keyAt("a", 1), keyAt("a", 1), 2, PublishedAs{}, true},
		{"a reused id", keyAt("a", 1), keyAt("a", 2), 1, PublishedAs{}, false},
		{"a retyped time", keyAt("a", 1), keyAt("a", 2), 1, redated, true},
		{"a retyped time, and another aggregate", keyAt("a", 1), keyAt("a", 2), 2, redated, false},
		{"a retyped time, and another id", keyAt("b", 1), keyAt("a", 2), 1, redated, false},
		{"a row from after the change", keyAt("a", 1), keyAt("a", 3), 1, redated, false},
		{"format 1, in a zone that is ahead", "a", keyAt("a", 15), 1, PublishedAs{}, true},
		{"format 1, and a later row", "a", keyAt("a", 17), 1, PublishedAs{}, false},
		{"format 1, and another aggregate", "a", keyAt("a", 1), 2, PublishedAs{}, false},
		{"a time that was mapped", "a", keyAt("a", 2), 2, redated, true},
		{"a time that was unmapped", keyAt("a", 1), "a", 2, PublishedAs{OtherIDs: true}, true},
		{"a row without a time", keyAt("a", 1), "a", 1, PublishedAs{}, true},
		{"such a row of another aggregate", keyAt("a", 1), "a", 2, PublishedAs{}, false},
		{"such a row among dated ones", keyAt("a", 1), "a", 2, stillDated, false},
	} {
		stored := storedKey{key: c.message, aggregate: 1, at: hour(1)}
		if got := stored.isOf(c.row, c.aggregate, &c.as); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
