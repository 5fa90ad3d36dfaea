package detect_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestGuessesThatTheTableContradictsAreDropped(t *testing.T) {
	conn, sql := open(t, "evidence.sql")
	tables, rows, _ := strings.Cut(sql, "-- Rows")
	check := func(step string) {
		finds, skipped := search(t, conn, "")
		texts := describe(finds, skipped)
		for _, e := range regexp.MustCompile(`(?m)^-- (\w+): (.*)`).FindAllStringSubmatch(tables, -1) {
			for want := range strings.SplitSeq(e[2], " | ") {
				part, absent := strings.CutPrefix(want, "!")
				if when, rest, _ := strings.Cut(part, " "); when == "empty" || when == "rows" {
					part, absent = rest, when != step
				}
				if text := texts["public."+e[1]]; text == "" || strings.Contains(text, part) == absent {
					t.Errorf("%s: %s: want %q:\n%s", step, e[1], want, text)
				}
			}
		}
	}

	search(t, conn, tables)
	check("empty")

	// A session reports its statistics when it ends.
	url := conn.Config().ConnString()
	testkit.Exec(t, url, rows)
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, url, "SELECT pg_stat_get_tuples_deleted('emptied_outbox'::regclass) * pg_stat_get_tuples_deleted('cleaned_up_outbox'::regclass) > 0")
	}, "the deletes are counted")
	check("rows")
}
