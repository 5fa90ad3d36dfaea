package parking

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

func contentOf(texts ...string) Content {
	c := Content{Columns: []event.Column{{Name: `a "null"`, TypeOID: 25}}, Values: decoder.Tuple{{Kind: decoder.ValueNull}}}
	for _, text := range texts {
		c.Columns = append(c.Columns, event.Column{Name: "v", TypeOID: 25})
		c.Values = append(c.Values, decoder.Value{Kind: decoder.ValueText, Data: []byte(text)})
	}
	return c
}

func TestContentIsRestoredAndGrowsLittleInTheBucket(t *testing.T) {
	for _, text := range []string{"", "a", "\x01", `"`, `\`, "<", "\u2028", "\xff"} {
		for n, at := range map[int]time.Time{1: {}, 100_000: time.Unix(1, 5).UTC()} {
			want, got := contentOf(strings.Repeat(text, n), "last"), Content{}
			want.CommittedAt = at
			data := want.encode()
			if err := got.decode(data); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%d times %q is not restored: %v", n, text, err)
			}
			if cap(data) > len(text)*n*4/3+300 {
				t.Errorf("%d times %q takes %d bytes", n, text, cap(data))
			}
		}
	}
}

func TestLongValuesAreDroppedWhereverThePartsEnd(t *testing.T) {
	long, short := strings.Repeat(`\"`+"\x01", 20), `a"\`
	data, err := json.Marshal(storedContent{Columns: []storedColumn{
		{Name: `a "null"`, Type: 25}, {Name: "v", Type: 25, Text: &long}, {Name: "v", Type: 25, Bytes: []byte(long)}, {Name: "v", Type: 25, Text: &short},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for size := 1; size < 40; size++ {
		all, got := joiner{longest: 20 + size}, Content{}
		for part := range slices.Chunk(data, size) {
			all.add(part, 1)
		}
		if err := got.decode(all.data); err != nil || !all.dropped || !reflect.DeepEqual(got, contentOf("?", "?", short)) {
			t.Fatalf("parts of %d bytes give %s: %v", size, all.data, err)
		}
	}
}

func TestAnUnknownValueIsNotStoredAsAnEmptyOne(t *testing.T) {
	parked, got := contentOf("a", ""), Content{}
	parked.Values[2].Kind = decoder.ValueUnchanged
	err := got.decode(parked.encode())
	if err != nil || got.Columns != nil {
		t.Errorf("got %+v, want no columns, so that the row is read from its table; error %v", got, err)
	}
}
