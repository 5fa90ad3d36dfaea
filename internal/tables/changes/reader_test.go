package changes

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

func TestChangesFromBeforeAMigrationAreReadAsTheyWereWritten(t *testing.T) {
	k, l := decoder.Column{Name: "k", Key: true}, decoder.Column{Name: "l", Key: true}
	for want, columns := range map[string][]decoder.Column{
		`"key":{"k":"3","l":"2"},"properties":{"v":"4"},"unchanged":["w"]`: {{Name: "x"}, l, k, {Name: "v"}, {Name: "g"}},
		`"key":{"k":"1","l":"2"},"properties":{"v":3,"w":"4"}`:             {k, l, {Name: "v", TypeOID: pgtype.Int4OID}, {Name: "w"}, {Name: "g"}},
	} {
		s := berths()
		r, err := s.Bind(&decoder.Relation{Columns: columns})
		if err != nil || !r.Differs || !reflect.DeepEqual(s, berths()) {
			t.Fatalf("got %+v of %+v: %v", r, s, err)
		}

		row := wordsOf("1 2 3 4 5")
		read := r.Read(&decoder.Message{Kind: decoder.KindUpdate, OldKind: decoder.OldFull, Old: row, New: row})
		if len(read) != 1 {
			t.Fatalf("%d changes, want %s", len(read), want)
		}
		if got := eventOf(t, new(Encoder).Encode(s, &read[0], event.Position{})).Payload; string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	for _, columns := range [][]decoder.Column{{k}, {k, {Name: "l"}}} {
		if _, err := berths().Bind(&decoder.Relation{Columns: columns}); err == nil {
			t.Errorf("%+v is taken to identify a row", columns)
		}
	}
}

func TestALargeMessageKeepsTheColumnsOfKeyAndFilter(t *testing.T) {
	s := &Shape{Columns: []Column{{Name: "k"}, {Name: "v"}}, Key: []int{0}, Only: []Condition{{Column: Column{Name: "state"}}}}
	r, err := s.Bind(&decoder.Relation{Columns: []decoder.Column{{Name: "hidden"}, {Name: "state"}, {Name: "k"}, {Name: "v"}}})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(r.Wanted()); got != "[2 3 1] [2]" {
		t.Errorf("got %s", got)
	}
}

func TestAFilterDoesNotJudgeValuesOfAnotherType(t *testing.T) {
	only, err := NewCondition("public.berths", Column{Name: "state", TypeOID: pgtype.TextOID}, pgtype.TextOID, []string{"open"})
	if err != nil {
		t.Fatal(err)
	}
	s := &Shape{Columns: []Column{{Name: "k"}}, Key: []int{0}, Only: []Condition{only}}
	r, err := s.Bind(&decoder.Relation{Columns: []decoder.Column{{Name: "k"}, {Name: "state", TypeOID: pgtype.Int4OID}}})
	if err != nil {
		t.Fatal(err)
	}
	r.Read(&decoder.Message{Kind: decoder.KindInsert, New: wordsOf("1 2")})
	if !r.Undecided {
		t.Error("the row is left out, and no copy follows")
	}
}
