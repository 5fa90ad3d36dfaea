package config_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// loadCounted returns how many bytes it allocates to load a text and to print its problems, and those problems.
func loadCounted(text string) (allocated uint64, problems string) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, _, err := config.Load(config.Options{Text: "postgres: {url: postgres://localhost/app}\n" + text, Environ: []string{}}); err != nil {
		problems = err.Error()
	}
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc, problems
}

func TestTextThatAliasesRepeatCounts(t *testing.T) {
	long := strings.Repeat("x", 400_000)
	for name, alias := range map[string]string{"a value": "*a,", "a key": "{*a : 1},", "a group": "*g,", "a merged group": "{<<: *g},"} {
		for times, refused := range map[int]bool{9: false, 10: true} {
			_, problems := loadCounted("g: &g {a: &a " + long + "}\nb: [" + strings.Repeat(alias, times) + "]")
			if strings.Contains(problems, "exceeds the limit of 4MiB") != refused {
				t.Errorf("%s, %d times: %.200s", name, times, problems)
			}
		}
	}
}

func TestLoadingAllocatesNoFasterThanTheFileGrows(t *testing.T) {
	list := func(item string, n int) (items string) {
		for i := range n {
			items += fmt.Sprintf(item+",", i)
		}
		return "[" + items + "]"
	}
	for name, c := range map[string]struct{ streams, stream, outbox string }{
		"a stream for each outbox":  {"%s", "{name: S%d}", "{table: a.t%[1]d, stream: S%[1]d}"},
		"a subject for each outbox": {"[{name: S, subjects: %s}]", "t%d.>", "{table: a.t%[1]d, subject: t%[1]d.a}"},
		"each subject is wrong":     {"[{name: S, subjects: %s}]", "t%d.>", "{table: a.t%[1]d, subject: x%[1]d.a}"},
	} {
		cost := func(n int) uint64 {
			allocated, _ := loadCounted("streams: " + fmt.Sprintf(c.streams, list(c.stream, n)) + "\noutboxes: " + list(c.outbox, n))
			return allocated
		}
		if few, many := cost(100), cost(1000); many > 13*few {
			t.Errorf("%s: 100 outboxes allocate %d bytes, and 1000 allocate %d", name, few, many)
		}
	}
}

func TestItemsOfAllListsCountTogether(t *testing.T) {
	lists := func(outboxes int) string {
		items := func(n int) string { return "[" + strings.Repeat("{},", n) + "]\n" }
		return "streams: " + items(9000) + "tables: " + items(999) + "outboxes: " + items(outboxes)
	}
	const refusal = "together have more than the limit of 10000 items"
	if _, problems := loadCounted(lists(1)); strings.Contains(problems, refusal) {
		t.Errorf("at the limit: %.200s", problems)
	}
	for _, outboxes := range []int{2, 10_000} {
		if allocated, problems := loadCounted(lists(outboxes)); !strings.Contains(problems, refusal) || allocated > 40<<20 {
			t.Errorf("%d outboxes allocate %d MiB: %.200s", outboxes, allocated>>20, problems)
		}
	}
}
