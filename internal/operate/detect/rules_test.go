package detect_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

// eventTable has the columns that the tables in testdata/rules share. They need no key and no note.
const eventTable = `CREATE TABLE event (id bigserial PRIMARY KEY, aggregate_type text NOT NULL DEFAULT 'order',
  aggregate_id text NOT NULL DEFAULT '1', event_type text NOT NULL DEFAULT 'Paid', payload jsonb,
  created_at timestamptz NOT NULL DEFAULT now());`

// TestEachKindOfTableGetsWhatItsRuleSays checks the specification in testdata/rules. Each paragraph there has a rule, a table
// of its kind, and after "-->" everything that is decided about that table's rows. A line that ends with "…" is cut short.
func TestEachKindOfTableGetsWhatItsRuleSays(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"marks.sql", "statuses.sql", "questions.sql", "unmarked.sql", "leftout.sql"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			conn, sql := open(t, "rules/"+file)
			tables, wants := parseRules(sql)

			finds, _ := search(t, conn, eventTable+sql, tables...)
			if len(finds) != len(tables) {
				t.Fatalf("%d outboxes, want %d", len(finds), len(tables))
			}
			for _, f := range finds {
				table := strings.TrimPrefix(f.Table, "public.")
				if got, want := decisions(f), wants[table]; !slices.EqualFunc(got, want, fitsLine) {
					t.Errorf("%s:\n--> %s\nwant:\n--> %s", table, strings.Join(got, "\n--> "), strings.Join(want, "\n--> "))
				}
			}
		})
	}
}

// parseRules returns the first table of each paragraph, and the lines that are expected for it.
func parseRules(sql string) (tables []string, wants map[string][]string) {
	created := regexp.MustCompile(`CREATE TABLE (\S+)`)
	wants = map[string][]string{}
	for paragraph := range strings.SplitSeq(sql, "\n\n") {
		m := created.FindStringSubmatch(paragraph)
		if m == nil {
			continue
		}
		tables = append(tables, m[1])
		wants[m[1]] = strings.Split(strings.TrimSpace(paragraph), "\n--> ")[1:]
	}
	return tables, wants
}

func fitsLine(got, want string) bool {
	if start, isCut := strings.CutSuffix(want, "…"); isCut {
		return strings.HasPrefix(got, start)
	}
	return got == want
}

// decisions returns which rows of a table polling publishes, what becomes of them, and what the user is told and asked.
func decisions(found detect.Find) (lines []string) {
	f := found.For(true)
	var mark []string
	for _, key := range []string{"column", "pending", "done", "at"} {
		if value := f.Keys["published."+key]; value != nil {
			mark = append(mark, key+": "+config.InlineYAML(value))
		}
	}
	if mark != nil {
		lines = append(lines, "published: {"+strings.Join(mark, ", ")+"}")
	}
	for _, key := range []string{"only", "due"} {
		if value := f.Keys[key]; value != nil {
			lines = append(lines, key+": "+config.InlineYAML(value))
		}
	}

	if f.Deletes {
		lines = append(lines, "its relay deletes")
	}
	if f.Waits != "" {
		lines = append(lines, "waits: "+f.Waits)
	}
	if f.NotPolled != "" {
		lines = append(lines, "not polled: "+f.NotPolled)
	}
	for _, note := range f.Notes {
		lines = append(lines, "note: "+note)
	}

	for _, q := range f.Questions {
		lines = append(lines, question(q, found.For(false).Questions)...)
	}
	if lines == nil {
		return []string{"nothing"}
	}
	return lines
}

// question returns a question of polling with its answers. ofSlot are the questions that a slot has.
func question(q config.Question, ofSlot []config.Question) []string {
	asks := "only polling asks: "
	if slices.ContainsFunc(ofSlot, func(other config.Question) bool { return other.Text == q.Text }) {
		asks = "asks: "
	}

	lines := []string{asks + q.Text}
	for _, a := range q.Answers {
		line := "  " + config.InlineYAML(a.Value)
		if a.Deletes {
			line += ", and delete"
		}
		lines = append(lines, line)
	}
	return lines
}
