package arch

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// outsideTheProgram lists the folders that have no line in the tree of packages.
var outsideTheProgram = []string{"bench", "examples", "test", "internal/arch", "internal/testkit", "decoder/testdata"}

// treeOrder returns the packages of the tree in internal/README.md, from top to bottom. A name that ends with a slash is a folder, and the
// lines that are indented below it are in that folder.
func treeOrder(t *testing.T) (packages []string) {
	t.Helper()
	page, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tree, _ := strings.Cut(string(page), "\n## Packages\n")
	_, tree, _ = strings.Cut(tree, "```text\n")
	tree, _, _ = strings.Cut(tree, "```")
	var folders []string
	for _, line := range regexp.MustCompile(`(?m)^((?:  )*)(\S+)`).FindAllStringSubmatch(tree, -1) {
		if folders = append(folders[:len(line[1])/2], line[2]); !strings.HasSuffix(line[2], "/") {
			packages = append(packages, strings.Join(folders, ""))
		}
	}
	return packages
}

func TestNoImportRunsUpward(t *testing.T) {
	order := treeOrder(t)
	for _, pkg := range order {
		if _, err := os.Stat("../../" + pkg); err != nil {
			t.Errorf("the tree in internal/README.md has a package that does not exist: %v", err)
		}
	}
	for _, f := range source(t) {
		if slices.ContainsFunc(outsideTheProgram, func(folder string) bool { return under(f.pkg, folder) }) {
			continue
		}
		own := slices.Index(order, f.pkg)
		if own < 0 {
			t.Errorf("%s: the tree in internal/README.md lacks package %s", f.path, f.pkg)
		}
		for _, name := range f.imports {
			if pkg, ours := strings.CutPrefix(name, module+"/"); ours && slices.Index(order, pkg) < own {
				t.Errorf("%s imports %s, which stands above it in internal/README.md", f.path, pkg)
			}
		}
	}
}

// TestEachFolderLiesOnOneFloor requires that no other package stands between those of a folder. So no import between folders runs upward either.
func TestEachFolderLiesOnOneFloor(t *testing.T) {
	var folders []string
	for _, pkg := range treeOrder(t) {
		if inside, isInternal := strings.CutPrefix(pkg, "internal/"); isInternal {
			name, _, _ := strings.Cut(inside, "/")
			pkg = "internal/" + name
		}
		folders = append(folders, pkg)
	}

	floors := slices.Compact(folders)
	for i, folder := range floors {
		if slices.Index(floors, folder) < i {
			t.Errorf("the tree in internal/README.md has %s in two places", folder)
		}
	}
}
