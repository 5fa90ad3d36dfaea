package config

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// DefaultFile is read when no file is named; it may be missing.
const DefaultFile = "tidegate.yaml"

// FileVariable is the environment variable that names the file when no flag does.
const FileVariable = envPrefix + "CONFIG"

// Options are the sources of a configuration.
type Options struct {
	File    string         // a file that must exist; "": the one that FileVariable names, else DefaultFile if it exists
	Text    string         // if not empty, it is read instead of a file
	Environ []string       // "NAME=value"; nil: those of the process
	Flags   *pflag.FlagSet // with the flags of AddFlags; may be nil
	// Consumer is nil for a bridge and its commands.
	Consumer *Consumer
}

// maxEntries is how many streams, outboxes and tables a configuration may have together. Even an empty one gets a value for each of its keys.
const maxEntries = 10_000

// keyAnnotation marks the flags of AddFlags. A command may hide one with its own flag of that name, which sets no key.
const keyAnnotation = "key"

// AddFlags defines the flags of the keys that have one.
func AddFlags(fs *pflag.FlagSet) {
	for _, k := range Keys() {
		if k.Flag != "" {
			fs.String(k.Flag, "", "sets "+k.Path)
			fs.Lookup(k.Flag).Annotations = map[string][]string{keyAnnotation: {k.Path}}
		}
	}
}

// Load reads and checks a configuration. Its error is of type Problems, and contains everything that is wrong. Load opens the
// files with secrets and credentials, but connects to no server.
// The sources are read from the weakest to the strongest: defaults, file, environment, flags.
func Load(o Options) (*Config, *Origins, error) {
	if o.Environ == nil {
		o.Environ = os.Environ()
	}
	environ := map[string]string{}
	for _, entry := range o.Environ {
		name, text, _ := strings.Cut(entry, "=")
		environ[name] = text
	}

	l := newLoader()
	l.addDefaultLists()
	hasFile := l.addFile(cmp.Or(o.File, environ[FileVariable]), o.Text)
	inFile := l.fileFacts()
	l.rememberURL()
	l.addEnvironment(environ)
	l.rememberURL()
	l.addFlags(o.Flags)

	missingHint := "write one with tidegate init, name another with --config, or set TIDEGATE_POSTGRES_URL"
	if o.Consumer != nil {
		l.keepForConsumer(o.Consumer, inFile)
		missingHint = "give the URL of the application's database with " + o.Consumer.DatabaseFlag + ", or in TIDEGATE_POSTGRES_URL"
	}

	if l.entries() > maxEntries {
		return nil, nil, Problems{{
			Origin: "streams, outboxes and tables", Reason: fmt.Sprintf("together have more than the limit of %d items", maxEntries),
			Hint: "divide them among several sources",
		}}
	}

	cfg := l.decode()
	database := cmp.Or(cfg.Postgres.URL, environ["PGDATABASE"], environ["PGSERVICE"], environ["PGUSER"])
	if !hasFile && database == "" && !l.failed["postgres.url"] { // the defaults would lead to one named after the system's user
		l.sourceProblem(DefaultFile, "not found, and no database URL given", missingHint)
	}

	l.derive(cfg)
	l.check(cfg)
	cfg.credentials = l.credentials()
	if len(l.problems) > 0 {
		return nil, nil, l.sorted()
	}

	if o.Consumer != nil {
		l.adaptToConsumer(cfg)
	}
	l.warnOfVariables()
	l.warnOfPunctuation()
	cfg.credentials.ofOtherUser = l.isPasswordOfOtherUser(cfg.Postgres)
	if !cfg.credentials.ofOtherUser {
		l.warnOfReplacedPassword(cfg.Postgres)
	}
	return cfg, &Origins{l.values, l.warnings, l.pastedURL}, nil
}

// FlagValues returns the values that the flags of AddFlags set, by the path of their key. Its error is of type Problems.
// It reads no file of configuration, and reports only the problems of keys that a flag sets. The values may contain secrets.
func FlagValues(flags *pflag.FlagSet) (map[string]string, error) {
	l := newLoader()
	l.addFlags(flags)
	l.check(l.decode())
	l.problems = slices.DeleteFunc(l.problems, func(p Problem) bool { return !l.isGiven(p.Key) })
	if len(l.problems) > 0 {
		return nil, l.sorted()
	}

	values := map[string]string{}
	for path, v := range l.values {
		if text, isText := v.raw.(string); isText && l.isGiven(path) {
			values[path] = text
		}
	}
	return values, nil
}

func newLoader() *loader {
	return &loader{keys: keysByPath(), values: map[string]value{}, items: map[string]int{}, failed: map[string]bool{}}
}

// loader is the state while a configuration is read.
type loader struct {
	keys      map[string]Key     // by path
	values    map[string]value   // by path: what the strongest source contains, or the default
	items     map[string]int     // the lengths of the lists
	source    int                // of the source that is being read: 1 the file, 2 the environment, 3 the flags
	failed    map[string]bool    // paths that already have a problem
	streams   map[string]*Stream // the first of each name; check sets it
	urls      []givenURL         // postgres.url before each stronger source was read
	pastedURL string             // postgres.url before it was converted
	problems  Problems
	warnings  []Problem // of values that may not mean what was intended
}

// value is what a source contains for a key.
type value struct {
	raw    any // as YAML, JSON, a variable or a flag contains it
	origin string
	source int // stronger sources have higher numbers; 0: a default
}

// isGiven reports whether a key was set anywhere.
func (l *loader) isGiven(path string) bool { return l.values[path].source > 0 }

// entries returns how many streams, outboxes and tables are given.
func (l *loader) entries() (n int) {
	for list, items := range l.items {
		if l.isGiven(list) {
			n += items
		}
	}
	return n
}

// isFromFile reports whether the value of a key that is given was read from a file of its own, which <path>_file names.
// It holds only after set has run for path. It is also true if neither key is given.
func (l *loader) isFromFile(path string) bool {
	return l.values[path+fileSuffix].source == l.values[path].source
}

// Origins records where each value of a configuration came from.
type Origins struct {
	values    map[string]value
	doubts    []Problem // loader.warnings
	pastedURL string
}

// NamedSchemas returns the schemas that postgres.url has named before it was converted.
func (o *Origins) NamedSchemas() []string { return NamedSchemas(o.pastedURL) }

// Doubts returns a warning for each valid value that may not mean what was intended.
func (o *Origins) Doubts() []Problem { return o.doubts }

// Of returns the origin of a key, such as "slot.name" or "streams[0].name": "default", "tidegate.yaml:12", "environment
// TIDEGATE_SLOT_NAME" or "flag --slot". It returns "" for a key that does not exist, or does not apply to its outbox.
func (o *Origins) Of(path string) string { return o.values[path].origin }
