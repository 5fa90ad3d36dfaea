package main

import (
	"bufio"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
)

func TestInitTakesOnlyANumberForAnAnswer(t *testing.T) {
	for typed, want := range map[string]any{"2\n": "b", "yes\n3\n 1 \n": "a", "\n1\n": nil, "": nil} {
		f := setup.Open{Table: "public.outbox", Questions: []config.Question{
			{Key: "only", Text: "Which\x1b?", Answers: []config.Answer{{Value: "a", Meaning: "first"}, {Value: "b", Meaning: "second"}}},
		}}
		var out strings.Builder
		answers := setup.Answers{}
		if err := (&prompter{bufio.NewReader(strings.NewReader(typed)), &out}).ask(t.Context(), answers, f); err != nil {
			t.Fatal(err)
		}

		var got any
		for _, answer := range answers[f.Table] {
			got = answer.Value
		}
		if got != want || !strings.Contains(out.String(), "Which\\x1b?\n  1  first\n  2  second\n") {
			t.Errorf("typed %q: answers %v, output %q", typed, answers, out.String())
		}
	}
}
