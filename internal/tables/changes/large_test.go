package changes

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// wordsOf parses a row in which - is NULL, ~ is unknown, ! is a stray byte, and * stands for 100 letters. "" is no row.
func wordsOf(text string) (row decoder.Tuple) {
	text = strings.NewReplacer("!", "\x0081", "*", strings.Repeat("x", 100)).Replace(text)
	for word := range strings.FieldsSeq(text) {
		switch word {
		case "-":
			row = append(row, decoder.Value{Kind: decoder.ValueNull})
		case "~":
			row = append(row, decoder.Value{Kind: decoder.ValueUnchanged})
		default:
			row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte(word)})
		}
	}
	return row
}

func berths() *Shape {
	return &Shape{Columns: []Column{{Name: "k"}, {Name: "l"}, {Name: "v"}, {Name: "w"}, {Name: "g"}}, Key: []int{0, 1}, Published: []int{2, 3}, Geometry: 4}
}

func eventOf(t *testing.T, row decoder.Tuple) *event.Event {
	t.Helper()
	var ev event.Event
	if err := Binding(EventTable("public.berths", "berths", event.KindEvent)).Fill(&ev, row); err != nil {
		t.Fatal(err)
	}
	return &ev
}

func TestAChangeIsParkedOnlyForItsKeyOrItsNewValues(t *testing.T) {
	var e Encoder
	for _, tc := range []struct {
		old, now, previous string
		parked             bool
	}{
		{"1 2 a b A", "1 2 * * ***", `{"v":"a","w":"b"}`, false},
		{"1 2 * * A", "1 2 c d B", "null", false},
		{"1 2 a ! A", "1 2 c d B", "null", false},
		{"1 2 a b A", "1 2 ** * B", "{}", true},
		{"1 2 a b A", "1 2 c ! B", "{}", true},
		{"1 ! a b A", "", "{}", true},
		{"", "1 ! c d B", "", true},
	} {
		c := Change{Action: Changed, Old: wordsOf(tc.old), New: wordsOf(tc.now), full: true}
		row, err := e.EncodeWithin(berths(), c, event.Position{}, Limits{MaxRow: 250, MaxPayload: 150})
		ev := eventOf(t, row)

		hasValues := bytes.Contains(ev.Payload, []byte(`"v":`))
		if (err != nil) != tc.parked || hasValues == tc.parked || string(ev.Column(PreviousColumn)) != tc.previous {
			t.Errorf("%+v: got %s after %s: %v", tc, ev.Payload, ev.Column(PreviousColumn), err)
		}
		if !bytes.HasPrefix(ev.Payload, []byte(`"key":{"k":"1","l":`)) || !reflect.DeepEqual(c.New, wordsOf(tc.now)) {
			t.Errorf("%+v: got %s, and the caller's row is %v", tc, ev.Payload, c.New)
		}
	}
}

func TestTheRetryOfALargeChangeTellsThePlaceThatConsumersKnow(t *testing.T) {
	s := berths()
	for i, tc := range []struct {
		action                  Action
		old, now, present, want string
	}{
		{Changed, "A", "B", "C", "changed A>C"},
		{Changed, "A", "A", "C", "changed A>C"},
		{Changed, "A", "B", "A", "changed >A"},
		{Changed, "A", "B", "", "removed A>?"},
		{Changed, strings.Repeat("A", MaxPlace+1), "B", "C", "changed ?>C"},
		{Created, "", "B", "C", "created >C"},
		{Existing, "", "B", "", "removed >?"},
		{Removed, "A", "", "C", "changed A>C"},
	} {
		at := func(place string) decoder.Tuple {
			if place == "" {
				return nil
			}
			return wordsOf(`null a,"\ v w ` + place)
		}
		large := Change{Action: tc.action, Key: s.AppendKey(nil, at("A")), Old: at(tc.old), New: at(tc.now), TooLarge: &TooLargeError{}}
		row, _ := new(Encoder).EncodeWithin(s, large, event.Position{}, Limits{})
		parked := eventOf(t, row)
		key, err := s.ParseKey(parked.AggregateID)
		if err != nil {
			t.Fatal(err)
		}

		repair := s.Repair(parked, key, at(tc.present))
		ev := eventOf(t, new(Encoder).Encode(s, &repair, event.Position{}))
		got := fmt.Sprintf("%s %.9s>%s", ev.EventType, ev.Column(PreviousGeometryColumn), ev.Column(GeometryColumn))
		if got != tc.want || !bytes.HasPrefix(ev.Payload, []byte(`"key":{"k":"null","l":"a,\"\\"}`)) {
			t.Errorf("case %d: got %s with %s, want %s", i, got, ev.Payload, tc.want)
		}
	}

	for _, former := range []string{"1", "{1}", "{1,2,3}"} {
		if key, err := s.ParseKey([]byte(former)); err == nil {
			t.Errorf("%s is taken for the key %q", former, key)
		}
	}
}
