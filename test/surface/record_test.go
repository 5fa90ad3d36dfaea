// Package surface_test checks that what the last release has offered still exists: commands, flags, exit codes, keys, routes, JSON fields,
// metrics, message headers, doctor checks, SQL functions, and the checksums of migrations. The records are in testdata/released, and
// -record replaces them.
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

var recordRelease = flag.Bool("record", false, "replace the snapshot in testdata/released with the present surface")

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

// keeps fails if the snapshot with a name has something that now lacks. With -record it replaces the snapshot, whose diff then shows
// each removal.
func keeps(t *testing.T, name string, now offers) {
	t.Helper()
	if len(now) == 0 {
		t.Fatalf("found no %s", name)
	}
	if *recordRelease {
		if err := os.WriteFile(snapshotFile(name), []byte(now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	record := fileText(t, snapshotFile(name))
	if record == "" {
		t.Fatalf("%s is empty", snapshotFile(name))
	}
	if gone := now.lacks(record); len(gone) > 0 {
		t.Fatalf("released, but gone or changed; restore it, or give the upgrade step in CHANGELOG.md and run this test with -record:\n%s", gone)
	}
}

// keepsForGood is keeps for stored data, from which even -record removes nothing.
func keepsForGood(t *testing.T, name string, now offers) {
	t.Helper()
	if gone := now.lacks(fileText(t, snapshotFile(name))); len(gone) > 0 {
		t.Fatalf("released, but gone or changed; restore it:\n%s", gone)
	}
	keeps(t, name, now)
}

func snapshotFile(name string) string { return "testdata/released/" + name + ".txt" }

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
