package testkit

import (
	"os"
	"regexp"
	"testing"
)

// columnQuestion matches a question of init whose first answer is SQL, up to the # of its second answer.
var columnQuestion = regexp.MustCompile(`(?m)^ *\w+: !choose\n(?: *# .*\n)* *#   DO .*\n *#\w.*\n(?: *# .*\n)*( *)#`)

// placeQuestion matches the question for the previous place of a feature, up to the # of the answer lookup.
var placeQuestion = regexp.MustCompile(`(?m)^ *geometry: !choose\n(?: *#.*\n)*?( *)#(geometry: lookup)`)

// AddNoColumn answers each question in a file of init whether to add a column with no.
func AddNoColumn(t testing.TB, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		text = placeQuestion.ReplaceAll(text, []byte("$1$2"))
		err = os.WriteFile(file, columnQuestion.ReplaceAll(text, []byte("$1")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
