package main

import (
	"strings"
	"testing"
)

func TestWKTIsRefusedOnePastItsLimitOfLists(t *testing.T) {
	lines := func(n int, line string) string {
		return "MULTILINESTRING(" + strings.Repeat(line+",", n-1) + "(1 1,2 2))"
	}
	if _, err := fromWKT(lines(maxWKTParts-1, "(1 1,2 2)")); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	for _, line := range []string{"(1 1,2 2)", "empty"} {
		if _, err := fromWKT(lines(maxWKTParts, line)); err == nil || !strings.Contains(err.Error(), "give it as GeoJSON") {
			t.Errorf("one %s past the limit: got %v", line, err)
		}
	}
}
