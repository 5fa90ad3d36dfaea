package router

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// subjectOfKey returns the subject of a new row of a table that has only these columns, all in its key.
func subjectOfKey(t *testing.T, template string, columns []changes.Column, values ...string) (string, error) {
	t.Helper()
	shape, row := &changes.Shape{Columns: columns, Geometry: -1}, decoder.Tuple{}
	for i, v := range values {
		shape.Key, row = append(shape.Key, i), append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte(v)})
	}
	stored := new(changes.Encoder).Encode(shape, &changes.Change{Action: changes.Created, Key: shape.AppendKey(nil, row), New: row}, event.Position{})
	table := changes.EventTable("public.piers", "piers", event.KindEvent)
	var ev event.Event
	if err := changes.Binding(table).Fill(&ev, stored); err != nil {
		t.Fatal(err)
	}
	var m event.Message
	err := newRoute(t, table, template).Fill(&m, &ev, nil)
	return m.Subject, err
}

func FuzzColumnOfAKeyIsOneToken(f *testing.F) {
	for _, v := range []string{"acme", "", "NULL", "$all", "a.b *>", `{"a\",}`, "[", "]", `\`, "é\xff\n"} {
		f.Add(v, v+v)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		columns := []changes.Column{{Name: "doc", Type: pgjson.BuiltIn(pgtype.JSONBOID)}, {Name: `a",`}, {Name: "b"}}
		tokenA, tokenB := string(AppendToken(nil, []byte(a))), string(AppendToken(nil, []byte(b)))
		if got, err := subjectOfKey(t, `t.{column:b}.{column:a",}`, columns, `[1, {"b": "]"}]`, a, b); got != "t."+tokenB+"."+tokenA {
			t.Errorf("of three columns: got %s, %v", got, err)
		}
		if got, err := subjectOfKey(t, "t.{column:b}", columns[2:], b); got != "t."+tokenB {
			t.Errorf("of one column: got %s, %v", got, err)
		}
	})
}

// A change may have been parked before the key was extended.
func TestChangeWithAnotherKeyIsNotRoutedByAGuess(t *testing.T) {
	for _, columns := range [][]changes.Column{{{Name: "id"}}, {{Name: "zone"}, {Name: "id"}}} {
		got, err := subjectOfKey(t, "t.{column:tenant}", columns, []string{"{a,b}", "7"}[:len(columns)]...)
		if poison := (*event.PoisonError)(nil); !errors.As(err, &poison) {
			t.Errorf("got %s, %v", got, err)
		}
	}
}
