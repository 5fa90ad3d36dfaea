// Package jsonpath parses the paths of the configuration, scans JSON, and cuts a document that is too large for the memory down to those paths.
package jsonpath

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Step selects a member of an object or an element of an array. As with PostgreSQL's #>, a number does both.
type Step struct {
	Name string
	// Index is Name as a number, or -1 if it is none.
	Index int
}

var pathStep = regexp.MustCompile(`^(?:\.([^.\[\]"]+)|\.("(?:[^"\\]|\\.)*")|\.?\[(\d+|"(?:[^"\\]|\\.)*")\])`)

// Parse parses names that are separated by dots. A name may be written as a JSON string, and an index in brackets. A leading "$"
// stands for the whole document.
func Parse(path string) (steps []Step, err error) {
	rest := "." + path
	hasRoot := path == "$" || strings.HasPrefix(path, "$.") || strings.HasPrefix(path, "$[")
	if path == "" || hasRoot {
		rest = strings.TrimPrefix(path, "$")
	}
	for rest != "" {
		m := pathStep.FindStringSubmatch(rest)
		if m == nil {
			return nil, fmt.Errorf(`has a path that cannot be read at %q: want one like order.items[0].id or headers."app.tenant"`, rest)
		}
		s := Step{Name: m[1] + m[2] + m[3], Index: -1}
		if s.Name[0] == '"' {
			if err := json.Unmarshal([]byte(s.Name), &s.Name); err != nil {
				return nil, fmt.Errorf("has a path with a name that is not a JSON string: %w", err)
			}
		}
		if n, err := strconv.Atoi(s.Name); err == nil && n >= 0 && strconv.Itoa(n) == s.Name {
			s.Index = n
		}
		steps = append(steps, s)
		rest = rest[len(m[0]):]
	}
	return steps, nil
}
