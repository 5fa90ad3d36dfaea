package oldrows

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestRowsWithoutAnIDGetNamesOfTheirOwnInEveryRead(t *testing.T) {
	read := func() (names []string) {
		c, o := &copier{}, &source.Outbox{Table: &event.Table{Name: "public.outbox"}}
		for _, payload := range []string{"same", "other", "same"} {
			names = append(names, c.nameOf(o, decoder.Tuple{{Kind: decoder.ValueText, Data: []byte(payload)}}))
		}
		return names
	}
	names := read()
	if again := read(); !slices.Equal(again, names) {
		t.Errorf("one read names the rows %v, and the next %v", names, again)
	}
	if slices.Sort(names); len(slices.Compact(names)) != 3 {
		t.Errorf("rows share a name: %v", names)
	}
}

// A copy that begins again may read the rows in another order.
func TestTheNameOfARowDependsOnItsTableAndOnEachValue(t *testing.T) {
	text := func(s string) decoder.Value { return decoder.Value{Kind: decoder.ValueText, Data: []byte(s)} }
	taken := map[string]bool{}
	for _, table := range []string{"a", "b"} {
		for _, row := range []decoder.Tuple{{text("t"), text("")}, {text(""), text("t")}, {text("t"), {Kind: decoder.ValueNull}}} {
			name := new(copier).nameOf(&source.Outbox{Table: &event.Table{Name: table}}, row)
			if taken[name] {
				t.Errorf("row %v of table %s has the name of another", row, table)
			}
			taken[name] = true
		}
	}
}
