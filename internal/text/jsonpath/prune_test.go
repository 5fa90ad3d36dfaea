package jsonpath_test

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

func pick(r *rand.Rand, of ...string) string { return of[r.IntN(len(of))] }

func document(r *rand.Rand, depth int) string {
	if depth == 0 || r.IntN(5) == 0 {
		return pick(r, "null", "true", "false", "-0.5e+3", "10", `"a\n\u00e4"`, `"`+strings.Repeat("x", 60)+`"`)
	}
	isObject := r.IntN(3) > 0
	items := make([]string, r.IntN(4))
	for i := range items {
		items[i] = document(r, depth-1)
		if isObject {
			items[i] = pick(r, `"a"`, `"\u0061" `, `"b"`, `"1"`) + pick(r, ":", ": ") + items[i]
		}
	}
	list := strings.Join(items, pick(r, ",", " ,\n"))
	if isObject {
		return "{ " + list + "}"
	}
	return "[" + list + " ]"
}

// at returns the JSON at a path as encoding/json finds it, or "".
func at(doc []byte, path []jsonpath.Step) string {
	for _, step := range path {
		var object map[string]json.RawMessage
		var array []json.RawMessage
		switch {
		case json.Unmarshal(doc, &object) == nil:
			doc = object[step.Name]
		case json.Unmarshal(doc, &array) == nil && uint(step.Index) < uint(len(array)):
			doc = array[step.Index]
		default:
			return ""
		}
	}
	return strings.TrimSpace(string(doc))
}

func TestPruningKeepsWhatThePathsSelect(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var shortened, cut, invalid int
	for range 20_000 {
		doc := []byte(document(r, 3))
		if r.IntN(4) == 0 {
			doc[r.IntN(len(doc))] = pick(r, ",", "]", "}", `"`, "0", " ", `\`, "\n")[0]
		}
		p := jsonpath.Pruner{Limit: 20 + r.IntN(300)}
		for range 2 {
			path, err := jsonpath.Parse(pick(r, "$", "a", "b", "1", "a.b", "a[1]", "b.a.a", "[2].a"))
			if err != nil {
				t.Fatal(err)
			}
			p.Paths = append(p.Paths, path)
		}
		got, complete := p.Prune(iotest.OneByteReader(strings.NewReader(string(doc))))
		switch {
		case json.Valid(doc) != json.Valid(got), !complete && got != nil && len(doc) <= p.Limit:
			t.Fatalf("%+v makes %q of %q, complete: %t", p, got, doc, complete)
		case got == nil:
			invalid++
		case !complete:
			cut++
		case len(got) < len(doc):
			shortened++
		}
		for _, path := range p.Paths {
			if complete && at(got, path) != at(doc, path) {
				t.Fatalf("%+v makes %q of %q", p, got, doc)
			}
		}
	}
	if min(shortened, cut, invalid) < 100 {
		t.Errorf("%d documents were shortened, %d cut and %d invalid", shortened, cut, invalid)
	}
}
