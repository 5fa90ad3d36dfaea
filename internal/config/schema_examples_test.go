package config_test

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

var (
	notSource   = regexp.MustCompile(`^(bin|dist|node_modules|\..+)$`)
	yamlBlock   = regexp.MustCompile("(?s)```yaml\n(.*?)```")
	placeholder = regexp.MustCompile(`\{\{ ?\.\w+ ?\}\}|%(\[\d\])?[sqv]`)
)

func TestSchemaAcceptsTheConfigurationsOfTheRepository(t *testing.T) {
	accepted := map[string]int{}
	fewest := map[string]int{".md": 10, ".go": 200, ".txtar": 10, ".yaml": 1}

	repository := os.DirFS("../..")
	err := fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		extension := filepath.Ext(name)
		switch {
		case err != nil:
			return err
		case entry.IsDir() && notSource.MatchString(entry.Name()):
			return fs.SkipDir
		case entry.IsDir() || fewest[extension] == 0:
			return nil
		}

		data, err := fs.ReadFile(repository, name)
		for _, text := range textsIn(extension, data) {
			if hasTopLevelKey(text) && compareWithLoad(t, name, withoutPlaceholders(text)) {
				accepted[extension]++
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	t.Logf("accepted: %v", accepted)
	for extension := range fewest {
		if accepted[extension] < fewest[extension] {
			t.Errorf("found only %d configurations in %s files: they may be written in another way now", accepted[extension], extension)
		}
	}
}

// textsIn returns the parts of a file that may be a configuration, or a piece of one.
func textsIn(extension string, data []byte) (texts []string) {
	switch extension {
	case ".md":
		for _, block := range yamlBlock.FindAllSubmatch(data, -1) {
			texts = append(texts, string(block[1]))
		}
	case ".txtar":
		for _, file := range txtar.Parse(data).Files {
			texts = append(texts, string(file.Data))
		}
	case ".go":
		texts = stringLiterals(data)
	default:
		texts = []string{string(data)}
	}
	return texts
}

func stringLiterals(source []byte) (texts []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for {
		_, kind, literal := s.Scan()
		if kind == token.EOF {
			return texts
		}
		if text, err := strconv.Unquote(literal); err == nil {
			texts = append(texts, text)
		}
	}
}

func hasTopLevelKey(text string) bool {
	for line := range strings.Lines(text) {
		name, _, isKey := strings.Cut(strings.TrimLeft(line, " {"), ":")
		if isKey && compiledSchema().Properties[name] != nil {
			return true
		}
	}
	return false
}

// withoutPlaceholders fills in a template or a format.
func withoutPlaceholders(text string) string {
	known := strings.NewReplacer("{{.PG}}", "postgres://localhost/app", "{{.NATS}}", "nats://localhost", "kind: %s}", "kind: wal}", "%d", "1")
	return placeholder.ReplaceAllString(known.Replace(text), "x")
}
