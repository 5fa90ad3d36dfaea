package exactjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

type inner struct{ Text string }

type state struct {
	inner
	Keys   [][]string
	ByName map[string]*inner
	Bytes  []byte
	At     time.Time
}

func stateWith(s string) *state {
	return &state{inner{s}, [][]string{{s, "a"}, {}, nil}, map[string]*inner{s: {s}, s + "-": nil}, []byte(s), time.Unix(1, 0).UTC()}
}

func FuzzStringsComeBackUnchanged(f *testing.F) {
	for _, s := range []string{"", "Fähre", "F\xe4hre", "\xe4\xf641", "\uFFFD", `\ufffd`, `\u0000xe4`, "\x0081", "\x0081\xe4", "\x00xe4", "\x00x", "\x00\xe4"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		given, got := stateWith(s), &state{}
		data, err := Marshal(given)
		if err != nil {
			t.Fatal(err)
		}
		if err := Unmarshal(data, got); err != nil || !reflect.DeepEqual(got, stateWith(s)) || !reflect.DeepEqual(given, got) {
			t.Errorf("%q is stored as %s and read as %#v: %v", s, data, got, err)
		}
		if plain, err := json.Marshal(given); utf8.ValidString(s) && !strings.Contains(s, mark) && !bytes.Equal(data, plain) {
			t.Errorf("%q is stored as %s, want %s: %v", s, data, plain, err)
		}
	})
}

func TestWhatEncodingJSONHasStoredIsRecognised(t *testing.T) {
	for s, text := range map[string]string{"Gr\xf6\xdfe": `"Gr\ufffd\ufffde"`, "Größe": `"Größe"`, `\ufffd`: `"\\ufffd"`} {
		data, damaged := []byte(text), !utf8.ValidString(s)
		var stored string
		if err := Unmarshal(data, &stored); err != nil {
			t.Fatalf("%q is stored as %s: %v", s, data, err)
		}
		if WasDamaged(data) != damaged || MayBeDamaged(stored) != damaged || !Matches(s, stored) || Matches(s+"2", stored) {
			t.Errorf("%q, stored as %s, is misjudged", s, data)
		}
	}
}
