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
