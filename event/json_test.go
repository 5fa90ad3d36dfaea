package event

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// memberOf follows a path with encoding/json.
func memberOf(doc []byte, path []jsonpath.Step) []byte {
	doc = bytes.TrimSpace(doc)
	for _, s := range path {
		var elements []json.RawMessage
		members := map[string]json.RawMessage{}
		if json.Unmarshal(doc, &members) != nil && json.Unmarshal(doc, &elements) != nil {
			return nil
		}
		for i, e := range elements {
			members[strconv.Itoa(i)] = e
		}
		doc = members[s.Name]
	}
	return doc
}

func FuzzPaths(f *testing.F) {
	f.Add([]byte(` {"a":{"b":1}, "\u0061":{"c":[true,false,null,-0.5E+3]}} `), "a.b", "a.c[3]")
	f.Add([]byte(`[{"x.y":"\"\n","":{},"0":[]}]`), `$[0]."x.y"`, `0[""]`)
	for _, doc := range []string{`{"a":01}`, `{"a":1,}`, `[1,]`, `"\u12g4"`, "\"\n\"", `1.`, `-`, `1e`, `nul`, `{} x`, `{"a" 1}`, `[}`, ``, "1\x00"} {
		f.Add([]byte(doc), "a", "$")
	}
	f.Fuzz(func(t *testing.T, doc []byte, first, second string) {
		var tree pathTree
		var paths [][]jsonpath.Step
		for _, text := range []string{first, second} {
			if path, err := jsonpath.Parse(text); err == nil {
				tree.add(path, len(paths))
				paths = append(paths, path)
			}
		}
		found := make([][]byte, len(paths))
		_, ok := tree.find(doc, found)
		if ok != IsJSON(doc) || len(doc) <= 10_000 && ok != json.Valid(doc) { // which refuses deeper nesting
			t.Fatalf("%q: valid is %t", doc, ok)
		}
		for i, path := range paths {
			if want := memberOf(doc, path); ok && utf8.Valid(doc) && !bytes.Equal(found[i], want) {
				t.Fatalf("%q at %v: got %q, want %q", doc, path, found[i], want)
			}
		}
	})
}

func FuzzTraceProperties(f *testing.F) {
	f.Add(`a=1, b=x:y\`)
	f.Add("#date\r\ntraceparent = 00-1\\")
	escape := strings.NewReplacer(`\`, `\\`, "=", `\=`, ":", `\:`, "#", `\#`, " ", `\ `, "\t", `\t`)
	f.Fuzz(func(t *testing.T, text string) {
		ev := Event{Traceparent: []byte(text)}
		if ev.fillTrace(); string(ev.Traceparent) != text && string(ev.properties) != text {
			t.Fatalf("%q is lost", text)
		}
		state := strings.NewReplacer("\r", "", "\n", "").Replace(text)
		ev = Event{Traceparent: []byte("#date\ntracestate=" + escape.Replace(state) + "\r\ntraceparent=00-1\n")}
		if ev.fillTrace(); string(ev.Traceparent) != "00-1" || string(ev.Tracestate) != state {
			t.Fatalf("%q: got %q and %q", state, ev.Traceparent, ev.Tracestate)
		}
	})
}
