package config

import (
	"maps"
	"regexp"
	"slices"
)

// variable matches what a shell, Compose, Kubernetes, Windows or a template would have replaced. A $ inside a word is none.
var variable = regexp.MustCompile(`\$\{[A-Za-z_][^}]*\}|\$\([A-Za-z_][^)]*\)|\{\{.+\}\}|^\$[A-Za-z_]\w*$|^%[A-Z_]\w+%$|` +
	`(?:^|[\s:/@=,'])\$[A-Z_][A-Z0-9_]+(?:$|[\s:/@,?&'])`)

const notExpanded = "seems to name a variable, but variables are not expanded"

// namesVariable reports whether the value of path looks like a variable. A password in a file of its own is meant literally.
func (l *loader) namesVariable(path string) bool {
	isAddress := l.keys[withoutIndex(path)].isPostgresURL() || path == "nats.url"
	if l.isFromFile(path) && !isAddress {
		return false
	}
	text, _ := l.values[path].raw.(string)
	return variable.MatchString(text)
}

// variableNote returns what to add to the reason of a problem whose cause may be a variable.
func (l *loader) variableNote(path string) string {
	if !l.namesVariable(path) {
		return ""
	}
	return "; it " + notExpanded
}

// warnOfVariables records a warning for each value that looks like a variable. It stays as it is: a password may contain $.
func (l *loader) warnOfVariables() {
	for _, path := range slices.Sorted(maps.Keys(l.values)) {
		key, isKey := l.keys[withoutIndex(path)]
		if !isKey || !l.namesVariable(path) {
			continue
		}
		hint := "unless it is meant literally, write the value itself"
		if key.Env() != "" {
			hint += ", or set " + key.Env() + " to it"
		}
		l.warnings = append(l.warnings, Problem{Key: path, Origin: l.values[path].origin, Reason: notExpanded, Hint: hint})
	}
}
