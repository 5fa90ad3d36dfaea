package event

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// step selects a member of an object or an element of an array. As with PostgreSQL's #>, a number does both.
type step struct {
	name string
	// index is name as a number, or -1 if it is none.
	index int
}

var pathStep = regexp.MustCompile(`^(?:\.([^.\[\]"]+)|\.("(?:[^"\\]|\\.)*")|\.?\[(\d+|"(?:[^"\\]|\\.)*")\])`)

// parsePath parses names that are separated by dots. A name may be written as a JSON string, and an index in brackets. A leading "$"
// stands for the whole document.
func parsePath(path string) (steps []step, err error) {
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
		s := step{name: m[1] + m[2] + m[3], index: -1}
		if s.name[0] == '"' {
			if err := json.Unmarshal([]byte(s.name), &s.name); err != nil {
				return nil, fmt.Errorf("has a path with a name that is not a JSON string: %w", err)
			}
		}
		if n, err := strconv.Atoi(s.name); err == nil && n >= 0 && strconv.Itoa(n) == s.name {
			s.index = n
		}
		steps = append(steps, s)
		rest = rest[len(m[0]):]
	}
	return steps, nil
}
