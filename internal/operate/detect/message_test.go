package detect_test

import (
	"regexp"
	"strings"
	"testing"
)

func TestMessagesAreProposedWithAndWithoutRows(t *testing.T) {
	conn, sql := open(t, "messages.sql")
	tables, rows, _ := strings.Cut(sql, "-- Rows")
	for _, step := range []struct{ name, sql string }{{"empty", tables}, {"rows", rows}} {
		finds, _ := search(t, conn, step.sql)
		texts := describe(finds, nil)
		for _, e := range regexp.MustCompile(`(?m)^-- (\w+): (.*)`).FindAllStringSubmatch(tables, -1) {
			for want := range strings.SplitSeq(e[2], " | ") {
				part, absent := strings.CutPrefix(want, "!")
				if when, rest, _ := strings.Cut(part, " "); when == "empty" || when == "rows" {
					part, absent = rest, when != step.name
				}
				if text := texts["public."+e[1]]; text == "" || strings.Contains(text, part) == absent {
					t.Errorf("%s: %s: want %q:\n%s", step.name, e[1], want, text)
				}
			}
		}
		wantFit(t, conn, finds)
	}
}
