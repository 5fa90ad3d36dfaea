package detect_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// open returns a connection to an empty database, and the text of a file in testdata.
func open(t *testing.T, file string) (conn *pgx.Conn, sql string) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	return testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t)), string(text)
}

// search runs SQL, and then looks for outboxes. They are taken with the columns that they have.
func search(t *testing.T, conn *pgx.Conn, sql string, named ...string) ([]detect.Find, []detect.Skipped) {
	t.Helper()
	if _, err := conn.Exec(t.Context(), sql); err != nil {
		t.Fatal(err)
	}
	finds, skipped, err := detect.Outboxes(t.Context(), conn, nil, named...)
	if err != nil {
		t.Fatal(err)
	}
	for i := range finds {
		detect.OfferNoColumn(&finds[i])
	}
	return finds, skipped
}

// describe returns what was found for each table, in the words of testdata/outboxes.sql.
func describe(finds []detect.Find, skipped []detect.Skipped) map[string]string {
	texts := map[string]string{}
	for _, s := range skipped {
		texts[s.Table] = "skipped: " + s.Reason
	}
	for _, f := range finds {
		f = f.For(true)
		lines := append([]string{"not polled: " + f.NotPolled}, f.Notes...)
		for _, q := range f.Questions {
			lines = append(lines, "asks "+config.InlineYAML(q))
		}
		for key, value := range f.Keys {
			lines = append(lines, key+": "+config.InlineYAML(value))
		}
		if f.Keys["columns.id"] == nil {
			lines = append(lines, "columns.id: id")
		}
		if f.Deletes {
			lines = append(lines, "deletes")
		}
		texts[f.Table] = strings.Join(lines, "\n")
	}
	return texts
}

// accepted returns the draft with the first answer to each question about the whole source.
func accepted(d config.Draft) config.Draft {
	for _, q := range d.Questions {
		d.Answer(q.Answers[0])
	}
	return d
}

// wantFit checks that the files for both source kinds load, and that their mappings fit the tables.
func wantFit(t *testing.T, conn *pgx.Conn, finds []detect.Find) {
	t.Helper()
	for _, polls := range []bool{false, true} {
		var decided []detect.Find
		for _, f := range finds {
			decided = append(decided, answered(f.For(polls))[0])
		}
		usable, skipped := detect.Usable(decided, polls)
		var text strings.Builder
		if err := accepted(detect.Draft(usable, skipped, polls)).Write(&text); err != nil {
			t.Fatal(err)
		}
		cfg, _, err := config.Load(config.Options{Text: text.String(), Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
		if err != nil {
			t.Fatal(err)
		}
		if cfg.Poll.Published != "mark" {
			t.Error("rows are deleted, although tables have a mark")
		}
		for i := range cfg.Outboxes {
			opened, err := outboxsql.Open(t.Context(), conn, source.SpecOf(cfg, &cfg.Outboxes[i]))
			if err == nil {
				_, err = opened.Order()
			}
			if err != nil {
				t.Errorf("polling %t: %v", polls, err)
			}
		}
	}
}

func TestOutboxesAreRecognizedWithAndWithoutRows(t *testing.T) {
	conn, sql := open(t, "outboxes.sql")
	tables, rows, _ := strings.Cut(sql, "-- Rows")
	expected := regexp.MustCompile(`(?m)^-- (\w+): (.*)`).FindAllStringSubmatch(tables, -1)
	for _, step := range []struct{ name, sql string }{{"empty", tables}, {"rows", rows}, {"without SELECT", "SET ROLE pg_read_all_stats"}} {
		finds, skipped := search(t, conn, step.sql)
		texts := describe(finds, skipped)
		if len(texts) != len(expected) {
			t.Errorf("%s: %d tables, want %d", step.name, len(texts), len(expected))
		}
		for _, e := range expected {
			for want := range strings.SplitSeq(e[2], " | ") {
				part, needsRows := strings.CutPrefix(want, "rows ")
				part, absent := strings.CutPrefix(part, "!")
				if text := texts["public."+e[1]]; strings.Contains(text, part) == (absent || needsRows && step.name != "rows") {
					t.Errorf("%s: %s: want %q:\n%s", step.name, e[1], want, text)
				}
			}
		}
		if told := strings.Contains(fmt.Sprint(texts), "could not be read"); told != (step.name == "without SELECT") {
			t.Errorf("%s: reports unreadable rows: %t", step.name, told)
		}
		wantFit(t, conn, finds)
	}
}

func TestDraftAsksForColumnsOnlyIfSomeAreUnknown(t *testing.T) {
	conn, _ := open(t, "others.sql")
	_, skipped := search(t, conn, "CREATE TABLE outbox (x int)")
	if len(skipped) != 1 {
		t.Fatalf("skipped %v", skipped)
	}
	skipped = append(skipped, detect.Skipped{Reason: skipped[0].Reason})
	for i, item := range detect.Draft(nil, skipped, false).Skipped {
		if asks := strings.Contains(item.Notes[0], "COLUMN"); asks != (i == 0) {
			t.Errorf("table %d: %q", i, item.Notes)
		}
	}
}

func TestOtherTablesAreTakenOnlyOnRequest(t *testing.T) {
	conn, sql := open(t, "others.sql")
	finds, _ := search(t, conn, sql)
	for _, f := range finds {
		t.Errorf("%s is taken", f.Table)
	}
	finds, _ = search(t, conn, "CREATE TABLE moves (id serial, boat text, sent boolean)", "stripe_events", "public.moves")
	if texts := describe(finds, nil); len(texts) != 2 || !strings.Contains(texts["public.moves"], "columns.payload: {columns: [id, boat]}") {
		t.Errorf("on request: %v", texts)
	}
	wantFit(t, conn, finds)
}
