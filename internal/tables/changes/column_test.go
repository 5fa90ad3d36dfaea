package changes_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Checkpoints hold a digest of this JSON. Another member would make every table be copied after an upgrade.
func TestColumnWithoutAnotherNameKeepsItsReleasedJSON(t *testing.T) {
	var members map[string]any
	data, err := json.Marshal(changes.Column{Name: "id"})
	if err != nil || json.Unmarshal(data, &members) != nil || len(members) != 3 || !strings.HasPrefix(string(data), `{"Name":"id","TypeOID":0,"Type":`) {
		t.Errorf("got %s, %v", data, err)
	}
}

func TestEveryMemberOfAChangeHasThePublishedNames(t *testing.T) {
	shape := &changes.Shape{
		Columns: []changes.Column{{Name: "a", As: "id"}, {Name: "b", As: "owner"}, {Name: "c", As: "notes"}},
		Key:     []int{0}, Published: []int{1, 2}, Geometry: -1, Full: true,
	}
	reader, err := shape.Bind(&decoder.Relation{Columns: []decoder.Column{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "owner"}}})
	if err != nil {
		t.Fatal(err)
	}
	row := func(owner string) decoder.Tuple {
		text := func(s string) decoder.Value { return decoder.Value{Kind: decoder.ValueText, Data: []byte(s)} }
		return decoder.Tuple{text("7"), text(owner), {Kind: decoder.ValueUnchanged}, text("not listed")}
	}
	change := reader.Read(&decoder.Message{Kind: decoder.KindUpdate, OldKind: decoder.OldFull, Old: row("Ann"), New: row("Bob")})[0]
	got := ""
	for _, v := range new(changes.Encoder).Encode(shape, &change, event.Position{}) {
		got += string(v.Data) + " "
	}
	if want := `"key":{"id":"7"},"properties":{"owner":"Bob"},"unchanged":["notes"] {"owner":"Ann"}`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
