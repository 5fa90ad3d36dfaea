package surface_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

var recordRelease = flag.Bool("record", false, "add the present surface to the records in testdata/released")

// offers holds the items of each subject: the flags of a command, the labels of a metric, the fields of a JSON object. A record has
// one line for each subject: "subject: item item".
type offers map[string][]string

func (o offers) add(subject string, items ...string) {
	for i := range items {
		items[i] = strings.ReplaceAll(items[i], " ", "_")
	}
	o[subject] = slices.Compact(slices.Sorted(slices.Values(append(o[subject], items...))))
}

func (o offers) String() string {
	var b strings.Builder
	for _, subject := range slices.Sorted(maps.Keys(o)) {
		fmt.Fprintln(&b, strings.TrimSpace(subject+": "+strings.Join(o[subject], " ")))
	}
	return b.String()
}

// lacks returns the subjects and items of a record that o does not have.
func (o offers) lacks(record string) offers {
	gone := offers{}
	for line := range strings.Lines(record) {
		subject, items, _ := strings.Cut(line, ":")
		if _, has := o[subject]; !has {
			gone.add(subject)
		}
		for item := range strings.FieldsSeq(items) {
			if !slices.Contains(o[subject], item) {
				gone.add(subject, item)
			}
		}
	}
	return gone
}

// onlyGrows fails if the record with a name has something that now lacks. Even -record removes nothing.
func onlyGrows(t *testing.T, name string, now offers) {
	t.Helper()
	file := "testdata/released/" + name + ".txt"
	record := fileText(t, file)
	if gone := now.lacks(record); len(gone) > 0 {
		t.Fatalf("released, but gone or changed; restore it (see The public surface in CONTRIBUTING.md):\n%s", gone)
	}
	if *recordRelease {
		record = now.String()
		if err := os.WriteFile(file, []byte(record), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if record == "" {
		t.Fatalf("%s is empty", file)
	}
}

func fileText(t *testing.T, file string) string {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestRecordReportsLossesAndAllowsAdditions(t *testing.T) {
	now := offers{"kept": {"a", "new"}, "changed": {"a", "b=number"}, "new": nil}
	const want = "changed: b=string\ngone:\n"
	if got := now.lacks("kept: a\nchanged: a b=string\ngone:\n").String(); got != want {
		t.Errorf("reported %q, want %q", got, want)
	}
}
