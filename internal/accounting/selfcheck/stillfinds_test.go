package selfcheck

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

func TestARestartCutsAnOutboxWhoseColumnNoLongerFindsRows(t *testing.T) {
	finder := func(column string, indexed bool) outboxsql.Finder {
		return outboxsql.Finder{Index: outboxsql.Index{Column: column}, Indexed: indexed}
	}
	for _, c := range []struct {
		name    string
		finders []outboxsql.Finder
		want    bool
	}{
		{"it has an index", []outboxsql.Finder{finder("seq", true), finder("created_at", true)}, true},
		{"only another column has one", []outboxsql.Finder{finder("seq", true), finder("created_at", false)}, false},
		{"it is the best, and none has an index", []outboxsql.Finder{finder("created_at", false), finder("at", false)}, true},
		{"a better one was added", []outboxsql.Finder{finder("seq", false), finder("created_at", false)}, false},
		{"no column grows", nil, false},
	} {
		if got := stillFinds("created_at", c.finders); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
