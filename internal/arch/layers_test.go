package arch

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// outsideTheProgram lists the folders that have no line in the table of packages.
var outsideTheProgram = []string{"bench", "examples", "test", "internal/arch", "internal/testkit", "decoder/testdata"}

// layers returns the packages of each line of the table in docs/architecture.md. A name that ends with a slash stands for a whole folder.
func layers(t *testing.T) (lines [][]string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Packages\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, cell := range regexp.MustCompile("(?m)^\\| `([^|]+)` \\|").FindAllStringSubmatch(section, -1) {
		lines = append(lines, strings.Split(cell[1], "`, `"))
	}
	return lines
}

func TestNoImportRunsUpward(t *testing.T) {
	lines := layers(t)
	lineOf := func(pkg string) int {
		return slices.IndexFunc(lines, func(names []string) bool {
			return slices.ContainsFunc(names, func(name string) bool {
				return name == pkg || strings.HasSuffix(name, "/") && strings.HasPrefix(pkg, name)
			})
		})
	}
	for _, f := range source(t) {
		if slices.ContainsFunc(outsideTheProgram, func(folder string) bool { return under(f.pkg, folder) }) {
			continue
		}
		own := lineOf(f.pkg)
		if own < 0 {
			t.Errorf("%s: the table in docs/architecture.md lacks package %s", f.path, f.pkg)
		}
		for _, name := range f.imports {
			if pkg, ours := strings.CutPrefix(name, module+"/"); ours && lineOf(pkg) < own {
				t.Errorf("%s imports %s, which stands above it in docs/architecture.md", f.path, pkg)
			}
		}
	}
}
