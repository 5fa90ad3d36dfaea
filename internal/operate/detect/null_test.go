package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestNewRowsWithNullAreSelectedOrAskedAbout(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	for _, c := range []struct {
		column, rows, more string
		asks               bool // with a slot
	}{
		{"status text", "('processed'), ('pending'), (NULL)", "", true},
		{"status text", "('processed'), ('pending')", "", false},
		{"status text", "('processed')", "", true},
		{"status text", "('processed'), ('pending'), (NULL)", "CREATE INDEX ON outbox (id) WHERE status IS NULL", false},
		{"status text DEFAULT 'NEW'", "('SENT'), (NULL)", "", true},
		{"status varchar(9) DEFAULT NULL", "('SENT'), ('NEW')", "", false},
		{"status text CHECK (status IN ('new', 'failed'))", "('failed'), (NULL)", "", true},
		{"status text", "('new'), ('failed')", "ALTER TABLE outbox ADD sent boolean NOT NULL DEFAULT false", true},
		{"status int", "(0), (1)", "", false},
		{"status int", "(1), (NULL)", "", true},
		{"status char(1) CHECK (status IN ('Y', 'N'))", "('Y')", "ALTER TABLE outbox RENAME status TO sent", false},
		{"status smallint", "(1)", "ALTER TABLE outbox RENAME status TO sent", true},
	} {
		finds, _ := search(t, conn, "DROP TABLE IF EXISTS outbox; CREATE TABLE outbox (id serial PRIMARY KEY, type text, payload jsonb, "+c.column+");"+
			"INSERT INTO outbox (status) VALUES "+c.rows+";"+c.more)
		name := finds[0].For(false).Keys["published.column"]
		if _, err := conn.Exec(t.Context(), "INSERT INTO outbox VALUES (100, 'Paid', '{}', NULL)"); err != nil {
			t.Fatal(err)
		}
		if asks := len(finds[0].For(false).Questions) > 0; asks != c.asks {
			t.Errorf("%+v: asks is %t, and the mark is %v", c, asks, name)
		}
		for _, polls := range []bool{false, true} {
			selected := false
			for _, f := range answered(finds[0].For(polls)) {
				text := draftText(t, []detect.Find{f}, polls)
				cfg, _, err := config.Load(config.Options{Text: text, Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
				if err != nil {
					t.Fatal(err)
				}
				opened, err := outboxsql.Open(t.Context(), conn, source.SpecOf(cfg, &cfg.Outboxes[0]))
				if err != nil {
					t.Fatalf("%v\n%s", err, text)
				}
				var pending bool
				if err := conn.QueryRow(t.Context(), "SELECT ("+opened.Unpublished()+") IS TRUE"+opened.From()+" WHERE id = 100").Scan(&pending); err != nil {
					t.Fatal(err)
				}
				selected = selected || pending && opened.Published.Column != ""
			}
			if !selected {
				t.Errorf("%+v, polling %t: no file selects a new row:\n%s", c, polls, draftText(t, []detect.Find{finds[0].For(polls)}, polls))
			}
		}
	}
}

func TestFileSaysThatMaintainKeepsRowsWithoutDone(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	for column, want := range map[string]bool{"int NOT NULL DEFAULT 0": true, "int NOT NULL": true, "text NOT NULL CHECK (status IN ('new', 'sent'))": false} {
		finds, _ := search(t, conn, "DROP TABLE IF EXISTS outbox; CREATE TABLE outbox (id serial PRIMARY KEY, payload jsonb, status "+column+")")
		if text := draftText(t, []detect.Find{finds[0].For(false)}, false); strings.Contains(text, "published.done") != want {
			t.Errorf("status %s:\n%s", column, text)
		}
	}
}
