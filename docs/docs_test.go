// Package docs_test checks the documentation against the program.
package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// page is one page of the documentation; path is relative to the module.
type page struct{ path, text string }

// pages reads every page, including generated ones.
func pages(t *testing.T) []page {
	t.Helper()
	var list []page
	for _, pattern := range []string{"../*.md", "*.md", "../examples/*.md", "../examples/*/README.md", "../inbox/*.md", "../internal/*.md", "../deploy/helm/*.md", "../test/*.md"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			list = append(list, page{filepath.ToSlash(filepath.Join("docs", file)), read(t, file)})
		}
	}
	if len(list) < 10 {
		t.Fatalf("found only %d pages", len(list))
	}
	return list
}

// TestTheManualHasThesePages makes a new page a decision. CONTRIBUTING.md says where most new facts belong instead.
func TestTheManualHasThesePages(t *testing.T) {
	want := strings.Fields(`README alerts architecture benchmarks commands comparison concepts configuration consumers deliver deploy development
		doctor getting-started guarantees high-availability maintenance maps messages metrics monitoring operations polling producers providers
		recovery running security tables tenants tutorial upgrade your-outbox`)
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, entry := range entries {
		if name, isPage := strings.CutSuffix(entry.Name(), ".md"); isPage {
			got = append(got, name)
		}
		if entry.IsDir() && !slices.Contains([]string{"images", "testdata"}, entry.Name()) {
			t.Errorf("the manual has the folder %s", entry.Name())
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the manual has the pages\n%s, want\n%s", got, want)
	}
}

// TestEveryPictureIsShown finds a picture that has lost its page.
func TestEveryPictureIsShown(t *testing.T) {
	pictures, err := filepath.Glob("images/*")
	if err != nil || len(pictures) == 0 {
		t.Fatalf("found %d pictures: %v", len(pictures), err)
	}
	all := pages(t)
	for _, picture := range pictures {
		if !slices.ContainsFunc(all, func(p page) bool { return strings.Contains(p.text, picture+")") }) {
			t.Errorf("no page shows %s", picture)
		}
	}
}

// pagesOfThePresent leaves out the changelog, which names what was removed.
func pagesOfThePresent(t *testing.T) []page {
	t.Helper()
	return slices.DeleteFunc(pages(t), func(p page) bool { return p.path == "CHANGELOG.md" })
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	link           = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading        = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	code           = regexp.MustCompile("`([^`\n]+)`")
	fenced         = regexp.MustCompile("(?ms)^ *```([a-z]*)\n(.*?)^ *```$")
	folderPattern  = regexp.MustCompile(`^[a-z.][\w.-]*(/[\w.*-]+)*/?$`)
	keyPattern     = regexp.MustCompile(`^(source|postgres|slot|streams\[\]|outboxes\[\]|nats|publish|poll|park|retention|monitor|http|log)(\.[a-z0-9_]+)+$`)
	commandPattern = regexp.MustCompile(`\btidegate ([a-z]+)(?: ([a-z]+))?`)
	metricPattern  = regexp.MustCompile(`\b(?:tidegate|outbox)_[a-z_]+[a-z]\b`)
	headerPattern  = regexp.MustCompile(`\bTidegate-[A-Z][A-Za-z-]*[a-z]\b`)
)

func TestLinksWork(t *testing.T) {
	for _, p := range pages(t) {
		for _, m := range link.FindAllStringSubmatch(p.text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			target := filepath.Join("..", p.path)
			if file != "" {
				target = filepath.Join("..", filepath.Dir(p.path), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: link %s: %v", p.path, m[1], err)
			} else if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
				t.Errorf("%s: link %s: there is no such heading", p.path, m[1])
			}
		}
	}
}

// anchors returns the names by which links refer to a page's headings.
func anchors(text string) (list []string) {
	if known, ok := anchorsByText.Load(text); ok {
		return known.([]string)
	}
	defer func() { anchorsByText.Store(text, list) }()
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		list = append(list, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_':
				return unicode.ToLower(r)
			}
			return -1
		}, m[1]))
	}
	for _, m := range explicitAnchor.FindAllStringSubmatch(text, -1) {
		list = append(list, m[1])
	}
	return list
}

// explicitAnchor keeps a link of the last release working after its section has moved.
var explicitAnchor = regexp.MustCompile(`<a id="([\w-]+)"></a>`)

// TestPathsExist checks every code span that begins with a directory of the module.
func TestPathsExist(t *testing.T) {
	for _, p := range pagesOfThePresent(t) {
		for _, m := range code.FindAllStringSubmatch(p.text, -1) {
			first, _, nested := strings.Cut(m[1], "/")
			if _, err := os.Stat(filepath.Join("..", first)); err != nil || !nested || !folderPattern.MatchString(m[1]) || first == "bin" {
				continue
			}
			if found, _ := filepath.Glob(filepath.Join("..", m[1])); len(found) == 0 {
				t.Errorf("%s: %s does not exist", p.path, m[1])
			}
		}
	}
}

// TestMakeTargetsExist checks every code span, and every line of a code block, that begins with make.
func TestMakeTargetsExist(t *testing.T) {
	makefile := read(t, "../Makefile") + read(t, "../make/test.mk") + read(t, "../make/suites.mk") + read(t, "../make/bench.mk")
	call := regexp.MustCompile(`(?m)^ *(?:\$ )?make((?: [a-z][a-z-]*)+)`)
	seen := 0
	for _, p := range pages(t) {
		for _, m := range call.FindAllStringSubmatch(codeIn(p.text), -1) {
			for target := range strings.FieldsSeq(m[1]) {
				seen++
				if !strings.Contains(makefile, "\n"+target+":") {
					t.Errorf("%s: the Makefile has no target %s", p.path, target)
				}
			}
		}
	}
	if seen < 30 {
		t.Errorf("found only %d targets", seen)
	}
}

// codeIn returns the code spans and code blocks of a page. Each begins on a new line.
func codeIn(text string) string {
	var parts []string
	for _, m := range code.FindAllStringSubmatch(text, -1) {
		parts = append(parts, m[1])
	}
	for _, m := range fenced.FindAllStringSubmatch(text, -1) {
		parts = append(parts, m[2])
	}
	return strings.Join(parts, "\n")
}

func TestConfigurationKeysExist(t *testing.T) {
	known := map[string]bool{}
	for _, k := range config.Keys() {
		for path := k.Path; ; path = path[:strings.LastIndexByte(path, '.')] {
			known[path] = true // the group of a key may be named too
			if !strings.Contains(path, ".") {
				break
			}
		}
		if k.Secret {
			known[k.Path+"_file"] = true
		}
	}
	seen := 0
	for _, p := range pagesOfThePresent(t) {
		for _, m := range code.FindAllStringSubmatch(p.text, -1) {
			key, _, _ := strings.Cut(m[1], ":")
			if key == "nats.go" || strings.HasSuffix(key, ".md") || !keyPattern.MatchString(key) {
				continue
			}
			if seen++; !known[key] {
				t.Errorf("%s: there is no key %s", p.path, key)
			}
		}
	}
	if seen < 50 {
		t.Errorf("found only %d keys: they may be written in another way now", seen)
	}
}

func TestConfigurationsLoad(t *testing.T) {
	seen := 0
	for _, p := range pages(t) {
		for _, m := range fenced.FindAllStringSubmatch(p.text, -1) {
			if m[1] != "yaml" {
				continue
			}
			seen++
			file := filepath.Join(t.TempDir(), "tidegate.yaml")
			text := regexp.MustCompile(`(?m)^ *creds_file: .*$`).ReplaceAllString(m[2], "")           // this file does not exist here
			text = regexp.MustCompile(`(password_command: \[)\w+`).ReplaceAllString(text, "${1}echo") // nor may this program
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := config.Load(config.Options{File: file, Environ: []string{}}); err != nil {
				t.Errorf("%s: %v\n%s", p.path, err, m[2])
			}
		}
	}
	if seen < 2 {
		t.Errorf("found %d configurations", seen)
	}
}

// TestGoCodeIsPartOfAnExample checks that the Go code on a page is part of a compiled example.
func TestGoCodeIsPartOfAnExample(t *testing.T) {
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	examples := words(read(t, "../area/example_test.go") + read(t, "../inbox/example_test.go") + read(t, "../outbox/example_test.go"))
	for _, name := range []string{"consumers.md", "maps.md", "producers.md", "../inbox/README.md"} {
		seen := 0
		for _, m := range fenced.FindAllStringSubmatch(read(t, name), -1) {
			if m[1] != "go" {
				continue
			}
			if seen++; !strings.Contains(examples, words(m[2])) {
				t.Errorf("%s: no example has\n%s", name, m[2])
			}
		}
		if seen == 0 {
			t.Errorf("%s shows no code", name)
		}
	}
}

// TestCommandsExist compares with docs/commands.md, which is generated from the commands themselves.
func TestCommandsExist(t *testing.T) {
	commands := read(t, "commands.md")
	isCommand := func(name string) bool { return strings.Contains(commands, "\n## tidegate "+name+"\n") }
	seen := 0
	for _, p := range pages(t) {
		for _, text := range commandTexts(p.text) {
			m := commandPattern.FindStringSubmatch(text)
			if m == nil {
				continue
			}
			seen++
			if !isCommand(m[1]) || m[2] != "" && strings.Contains(commands, "\n## tidegate "+m[1]+" ") && !isCommand(m[1]+" "+m[2]) {
				t.Errorf("%s: there is no command %q", p.path, m[0])
			}
		}
	}
	if seen < 10 {
		t.Errorf("found %d commands", seen)
	}
}

// commandTexts returns the commands that a page shows: code spans that begin with the program's name, and lines after a prompt.
func commandTexts(text string) []string {
	var list []string
	for _, m := range code.FindAllStringSubmatch(text, -1) {
		if strings.HasPrefix(m[1], "tidegate ") {
			list = append(list, m[1])
		}
	}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "$ tidegate ") {
			list = append(list, line)
		}
	}
	return list
}

// TestMetricsExist compares with docs/metrics.md, which is generated from the registry.
func TestMetricsExist(t *testing.T) {
	metrics := read(t, "metrics.md")
	otherNames := []string{"tidegate_parked", "tidegate_inbox", "tidegate_maintain", "tidegate_operator", "tidegate_consumer", "tidegate_admin", "tidegate_commit_order"}
	seen := 0
	for _, p := range pages(t) {
		for _, m := range code.FindAllStringSubmatch(p.text, -1) {
			for _, name := range metricPattern.FindAllString(m[1], -1) {
				if slices.Contains(otherNames, name) || strings.Contains(m[1], "/") {
					continue
				}
				if seen++; !strings.Contains(metrics, "| `"+name+"` |") {
					t.Errorf("%s: there is no metric %s", p.path, name)
				}
			}
		}
	}
	if seen < 50 {
		t.Errorf("found only %d metrics", seen)
	}
}

func TestExitCodesAreExplained(t *testing.T) {
	text := read(t, "operations.md")
	codes := regexp.MustCompile(`(?m)^\| (\d) \|`).FindAllStringSubmatch(read(t, "commands.md"), -1)
	if len(codes) < 5 {
		t.Errorf("commands.md has only %d exit codes", len(codes))
	}
	for _, m := range codes {
		if !strings.Contains(text, "\n| "+m[1]+" |") {
			t.Errorf("operations.md does not explain exit code %s", m[1])
		}
	}
}

// TestLinksOfTheProductWork checks the pages and sections that messages, alerts, dashboards and units refer to. The alert rules of the last
// release link to today's runbooks too: testdata/released-links.txt lists those links.
func TestLinksOfTheProductWork(t *testing.T) {
	reference := regexp.MustCompile(`\bdocs/([a-z0-9/.-]+\.md)(?:#([\w-]+)|, \\"([^"\\]+))?`)
	source := regexp.MustCompile(`\.(go|sql|ya?ml|json|tsx?|service|timer|tmpl|txt)$`)
	seen := 0
	err := filepath.WalkDir("..", func(path string, entry os.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, entry.Name()):
			return filepath.SkipDir
		case entry.IsDir() || !source.MatchString(path) || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		for _, m := range reference.FindAllStringSubmatch(read(t, path), -1) {
			seen++
			section := m[2] + m[3] // page.md#a-section or page.md, \"A section\"
			if text, err := os.ReadFile(m[1]); err != nil {
				t.Errorf("%s: %v", path, err)
			} else if section != "" && !slices.Contains(anchors(string(text)), anchors("# " + section)[0]) {
				t.Errorf("%s: %s has no section %q", path, m[1], section)
			}
		}
		return nil
	})
	if err != nil || seen < 50 {
		t.Fatalf("found %d links: %v", seen, err)
	}
}

// anchorsByText spares the search of a page for each link to it.
var anchorsByText sync.Map
