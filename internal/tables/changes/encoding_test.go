package changes

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
)

func TestKeysSurviveTheCheckpointOrTheCopyIsRepeated(t *testing.T) {
	key := []string{"1", "F\xe4hre"}
	for _, c := range []CopyState{
		{Run: Run{After: key}}, {Run: Run{Upto: key}}, {Queued: [][]string{key}}, {KeyRun: Run{Keys: [][]string{key}}}, {KeyRun: Run{After: key}},
	} {
		saved := Ledger{Tables: map[string]State{"berths": {Copy: c}, "tides": {Copy: CopyState{Run: Run{After: []string{"Fähre"}}}}}}
		got, err := DecodeLedger(saved.Encode())
		if got.RepeatDamagedCopies(); err != nil || !reflect.DeepEqual(got, saved) {
			t.Errorf("got %#v, want %#v: %v", got, saved, err)
		}
		released, err := json.Marshal(saved)
		if err != nil {
			t.Fatal(err)
		}
		got, err = DecodeLedger(released)
		if got.RepeatDamagedCopies(); err != nil || got.Tables["berths"].Wanted == "" || got.Tables["tides"].Wanted != "" {
			t.Errorf("%s becomes %+v: %v", released, got, err)
		}
	}
}

func TestLabelsThatAreNotUTF8AreToldApart(t *testing.T) {
	shape := &Shape{Columns: []Column{{Name: "one"}, {Name: "many", Type: pgjson.Type{Kind: pgjson.Array, Element: &pgjson.Type{}}}}}
	labels := []string{"Gr\xf6\xdfe"}
	f := NewLabelFinder(shape.Columns, []Enum{{Column: "one", Labels: labels}, {Column: "many", Labels: labels}})
	for label, want := range map[string]int{"Gr\xf6\xdfe": 0, "Gr\xfc\xdfe": 1} {
		row := decoder.Tuple{{Kind: decoder.ValueText, Data: []byte(label)}, {Kind: decoder.ValueText, Data: []byte("{Gr\xf6\xdfe}")}}
		if got := f.Find(row); len(got) != want {
			t.Errorf("%q: %d new labels, want %d", label, len(got), want)
		}
	}
}
