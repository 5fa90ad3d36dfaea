package detect_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func askedKeys(questions []config.Question) string {
	var keys []string
	for _, q := range questions {
		keys = append(keys, q.Key)
	}
	return strings.Join(keys, " ")
}

// firstAnswer matches a question in a file, up to the # of its first answer.
var firstAnswer = regexp.MustCompile(`(?m)^ *\w+: !choose\n(?: *# .*\n)*( *)#`)

// openKeys returns the keys that a draft asks for. It checks that the file is refused until they are answered as its comments say.
func openKeys(t *testing.T, d config.Draft) string {
	t.Helper()
	questions := d.Questions
	for _, item := range slices.Concat(d.Outboxes, d.Tables) {
		questions = append(questions, item.Questions...)
	}

	for _, d.Annotated = range []bool{false, true} {
		var text strings.Builder
		if err := d.Write(&text); err != nil {
			t.Fatal(err)
		}
		load := func(text string) error {
			_, _, err := config.Load(config.Options{Text: text, Environ: []string{"TIDEGATE_POSTGRES_URL=postgres://localhost/app"}})
			return err
		}
		if err := load(text.String()); (err != nil) != (len(questions) > 0) {
			t.Errorf("with %d questions: %v", len(questions), err)
		}
		if err := load(firstAnswer.ReplaceAllString(text.String(), "$1")); err != nil {
			t.Errorf("after the answers: %v", err)
		}
	}
	return askedKeys(questions)
}

func TestNoHarmIsSettledByANote(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	search(t, conn, eventTable)
	const outbox = "CREATE TABLE outbox (LIKE event INCLUDING ALL, sent_at timestamptz"
	const states = outbox + ", status text NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'processing', 'sent')))"
	const twoStates = outbox + ", status text NOT NULL DEFAULT 'pending' CHECK (status IN ('pending', 'failed')))"
	const free = outbox + ", status text NOT NULL DEFAULT 'pending'); INSERT INTO outbox (status) VALUES "

	for _, c := range []struct {
		name, sql        string
		ofSlot, ofPolled string // the keys of the questions
		choosesPolling   bool
	}{
		{"ordinary", outbox + ")", "", "", false},
		{"given up for good", outbox + ", dead_at timestamptz); CREATE INDEX ON outbox (id) WHERE sent_at IS NULL AND dead_at IS NULL", "", "", false},
		{"paused", outbox + ", paused_at timestamptz); CREATE INDEX ON outbox (id) WHERE sent_at IS NULL AND paused_at IS NULL", "source.kind", "", true},
		{"new rows are drafts", outbox + ", status text NOT NULL DEFAULT 'draft' CHECK (status IN ('draft', 'pending', 'sent')))", "source.kind", "", true},
		{"some rows are drafts", outbox + ", status text NOT NULL DEFAULT 'pending' CHECK (status IN ('draft', 'pending', 'sent')))", "source.kind", "", true},
		{"no row is unfinished", states, "", "", false},
		{"a row is unfinished", states + "; INSERT INTO outbox (status) VALUES ('processing')", "published", "published", false},
		{"a row has failed", free + "('sent'), ('failed')", "published", "published", false},
		{"a row has an unknown status", free + "('sent'), ('stuck')", "published", "published", false},
		{"a row has failed, and none was sent", free + "('failed')", "published", "published", false},
		{"two unknown statuses", free + "('fertig'), ('kaputt')", "published", "published", false},
		{"one unknown status, and no other for sent rows", free + "('fertig')", "", "published", false},
		{"rows are sent or given up", free + "('sent'), ('delivered'), ('dead'), ('cancelled')", "", "", false},
		{"an unknown status of sent rows", free + "('sent'), ('acked'); UPDATE outbox SET sent_at = now()", "", "", false},
		{"no row has failed beside a time", twoStates, "", "", false},
		{"a row has failed beside a time", twoStates + "; INSERT INTO outbox (status) VALUES ('failed')", "only", "only", false},
		{"due later", outbox + ", available_at timestamptz)", "source.kind", "", true},
		{"due in seconds", outbox + ", available_at int)", "due", "due", false},
		{"no mark", "CREATE TABLE outbox (LIKE event INCLUDING ALL)", "", "poll.published", false},
		{
			"deleted at once", "CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb, sent_at timestamptz)",
			"", "rows", false,
		},
		{
			"ids repeat", "CREATE TABLE outbox (id int, payload jsonb, created_at timestamptz, sent_at timestamptz); INSERT INTO outbox VALUES (1), (1)",
			"columns.id", "columns.id", false,
		},
	} {
		finds, _ := search(t, conn, "DROP TABLE IF EXISTS outbox;"+c.sql, "outbox")
		for polls, want := range map[bool]string{false: c.ofSlot, true: c.ofPolled} {
			if got := openKeys(t, detect.Draft([]detect.Find{finds[0].For(polls)}, nil, polls)); got != want {
				t.Errorf("%s, polling %t: asks for %q, want %q", c.name, polls, got, want)
			}
		}
		if why := detect.NeedPolling(finds); (why != "") != c.choosesPolling {
			t.Errorf("%s: the reason to poll is %q", c.name, why)
		}
	}
}

func TestOutboxGetsNoFeaturesOfAnotherTenant(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	features := func(table string) string {
		return "CREATE TABLE " + table + " (id int PRIMARY KEY, geom geometry, version int);"
	}
	outbox := func(schema, references string) string {
		return "CREATE TABLE " + schema + ".outbox (id bigserial PRIMARY KEY, feature_id int " + references + ", feature_version int, event_type text, previous_place float8[]);"
	}
	acme := features("acme.features") + outbox("acme", "")
	point := func(srid string) string { return "INSERT INTO bolt.features VALUES (1, '" + srid + "POINT(10 53)', 1)" }

	for name, c := range map[string]struct{ sql, want string }{
		"its own schema":             {acme + features("bolt.features") + outbox("bolt", ""), "bolt.features"},
		"a foreign key":              {acme + features("bolt.features") + outbox("bolt", "REFERENCES acme.features"), "acme.features"},
		"the only one of its schema": {features("acme.sites") + features("bolt.sites") + outbox("bolt", ""), "bolt.sites"},
		"the only outbox":            {features("acme.features") + outbox("bolt", ""), "acme.features"},
		"its schema has none":        {acme + outbox("bolt", ""), "feature.table?"},
		"its own has another name":   {acme + features("bolt.sites") + outbox("bolt", ""), "feature.table?"},
		"its own has no version":     {acme + "CREATE TABLE bolt.features (id int PRIMARY KEY, geom geometry);" + outbox("bolt", ""), "skipped bolt.features"},
		"geometries with an SRID":    {features("bolt.features") + outbox("bolt", "") + point("SRID=4326;"), "bolt.features"},
		"geometries without an SRID": {features("bolt.features") + outbox("bolt", "") + point(""), "feature.assume_srid?"},
	} {
		finds, skipped := search(t, conn, "DROP SCHEMA IF EXISTS acme, bolt CASCADE; CREATE SCHEMA acme; CREATE SCHEMA bolt;"+c.sql)
		finds = slices.DeleteFunc(finds, func(f detect.Find) bool { return f.Table != "bolt.outbox" })
		var got string
		if len(finds) == 0 {
			got = fmt.Sprint("skipped ", skipped[0].Keys["feature.table"])
		} else if keys := openKeys(t, detect.Draft([]detect.Find{finds[0].For(false)}, nil, false)); keys != "" {
			got = keys + "?"
		} else {
			got = fmt.Sprint(finds[0].Keys["feature.table"])
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestTablePublishesNothingSuspectedWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, `CREATE TABLE users (id int PRIMARY KEY, name text, pin text, iban text, email text, password text);
		CREATE TABLE sessions (token text PRIMARY KEY, name text); CREATE TABLE readers (email text PRIMARY KEY, name text);
		CREATE TABLE piers (id int PRIMARY KEY, geom geometry); INSERT INTO piers VALUES (1, 'POINT Z (10 53 1)');
		CREATE TABLE buoys (id int PRIMARY KEY, geom geometry); INSERT INTO buoys VALUES (1, 'SRID=4326;POINT Z (10 53 1)'), (2, NULL)`)
	conn := testkit.Connect(t, url)

	for table, want := range map[string]string{
		"users":    "[id name] asks for []",
		"sessions": "check table public.sessions: its key is in every message, and looks like a secret: token",
		"readers":  "[email name] asks for [key]",
		"piers":    "[id] asks for [assume_srid]",
		"buoys":    "[id] asks for []",
	} {
		p, err := detect.Tables(t.Context(), conn, detect.Request{Tables: []string{table}})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%v asks for [%s]", p.Tables[0].Keys["columns"], openKeys(t, config.Draft{Tables: []config.DraftItem{p.Tables[0].Item()}}))
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", table, got, want)
		}
	}

	finds, _ := search(t, conn, "", "users")
	if body := config.InlineYAML(finds[0].Keys["columns.payload"]); body != "{columns: [id, name]}" {
		t.Errorf("as an outbox, its body is %s", body)
	}
}
