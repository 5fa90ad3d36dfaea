package main

import (
	"bufio"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

func TestInitTakesOnlyANumberForAnAnswer(t *testing.T) {
	for typed, want := range map[string]any{"2\n": "b", "yes\n3\n 1 \n": "a", "\n1\n": nil, "": nil} {
		f := detect.Find{Table: "public.outbox", Keys: map[string]any{}, Questions: []config.Question{
			{Key: "only", Text: "Which\x1b?", Answers: []config.Answer{{Value: "a", Meaning: "first"}, {Value: "b", Meaning: "second"}}},
		}}
		var out strings.Builder
		if err := (&prompter{bufio.NewReader(strings.NewReader(typed)), &out}).about(t.Context(), &f); err != nil {
			t.Fatal(err)
		}
		if f.Keys["only"] != want || (len(f.Questions) == 1) != (want == nil) || !strings.Contains(out.String(), "Which\\x1b?\n  1  first\n  2  second\n") {
			t.Errorf("typed %q: keys %v, questions %v, output %q", typed, f.Keys, f.Questions, out.String())
		}
	}
}
