package doctor

import (
	"flag"
	"os"
	"regexp"
	"testing"
)

var update = flag.Bool("update", false, "write docs/doctor.md")

func TestDoctorPageIsFresh(t *testing.T) {
	const page = "../../../docs/doctor.md"
	want := Markdown()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/doctor.md is stale: run go generate ./internal/operate/doctor")
	}
}

func TestEveryCheckIsExplained(t *testing.T) {
	name := regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`)
	seen := map[string]bool{}
	for _, c := range checks() {
		if !name.MatchString(c.name) || seen[c.name] || c.checks == "" || c.why == "" || c.run == nil {
			t.Errorf("check %q: duplicate or invalid name, or no explanation", c.name)
		}
		seen[c.name] = true
	}
}
