package testkit

import (
	"fmt"
	"os"
	"testing"
)

// Part is a share of the subtests of one test. With PART=2/8 in the environment, it is the second, the tenth, and so on. Without PART, it is
// all of them. `make long` runs every part.
type Part struct {
	t            *testing.T
	index, count int // the index begins with 1
	seen         int
}

// PartOf returns the part of a test that this run has. Every run must offer it the same subtests, in the same order.
func PartOf(t *testing.T) *Part {
	t.Helper()
	p := &Part{t: t, index: 1, count: 1}
	if text := os.Getenv("PART"); text != "" {
		if _, err := fmt.Sscanf(text, "%d/%d", &p.index, &p.count); err != nil || p.index < 1 || p.index > p.count {
			t.Fatalf("PART=%q is not like 2/8", text)
		}
	}
	return p
}

// Run runs a subtest if it belongs to the part.
func (p *Part) Run(name string, subtest func(*testing.T)) {
	if p.seen%p.count == p.index-1 {
		p.t.Run(name, subtest)
	}
	p.seen++
}
