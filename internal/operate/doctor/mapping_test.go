package doctor_test

import (
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// useFrameworkTable replaces the outbox by a mapped table with one row. keys are JSON members that replace those of the outbox.
func (s *setup) useFrameworkTable(keys string) {
	name := s.get("source.name")
	s.exec(`DROP TABLE outbox; CREATE TYPE lane AS ENUM ('fast', 'slow'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
		CREATE TABLE outbox ("Id" uuid PRIMARY KEY DEFAULT gen_random_uuid(), "Name" text DEFAULT '` + name + `.order.placed',
			"Content" text DEFAULT '{"Value": 1}', "Added" timestamp NOT NULL DEFAULT now(), "Status" varchar(5) DEFAULT 'new', lane lane DEFAULT 'fast', shard positive);
		INSERT INTO outbox DEFAULT VALUES`)
	s.set("slot.snapshot", "publish")
	s.set("streams[0].subjects", []string{name + ".>"})
	for _, members := range []string{`"subject": "{column:Name...}", "order_by": "Added", "published": {"column": "Status", "pending": "new", "done": "sent"},
		"columns": {"id": "Id", "created_at": "Added", "payload": {"column": "Content", "path": "Value"}}`, keys} {
		var set map[string]any
		if err := json.Unmarshal([]byte("{"+members+"}"), &set); err != nil {
			s.Fatal(err)
		}
		maps.Copy(s.config["outboxes"].([]any)[0].(map[string]any), set)
	}
}

func TestMappingProblemsAreFoundWithoutAdviceToAlterTheTable(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	database := pg.PlainDatabase(t)
	const tooLarge = `UPDATE outbox SET "Content" = jsonb_build_object('Value', repeat('x', 1100000))`
	for i, c := range []struct {
		keys, sql   string
		stream      string // the subjects of an existing stream, after the first token
		only        string // the source kind, if the other one differs
		check, seen string
		// key is what the fix names if all rows would be parked.
		key string
	}{
		{check: "order", seen: "may be out of order"},
		{keys: `"order_by": ""`, check: "order", seen: "no column orders"},
		{sql: "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey", check: "key", seen: "no primary key"},
		{keys: `"order_by": ["Added", "No"]`, check: "columns", seen: "set as order_by"},
		{keys: `"headers": {"Retries": "Retries"}`, check: "columns", seen: "column Retries"},
		{keys: `"only": {"lane": "quick"}`, check: "columns", seen: "quick"},
		{keys: `"only": {"shard": 0}`, check: "columns", seen: `"0" of only`},
		{keys: `"published": {"column": "Status", "pending": "new", "done": "published"}`, check: "columns", seen: "character varying(5)"},
		{sql: `ALTER TABLE outbox ADD CHECK ("Status" IN ('new', 'done'))`, check: "columns", seen: `"sent" of published`},
		{keys: `"published": "sent"`, sql: "ALTER TABLE outbox ADD sent timestamp NOT NULL DEFAULT now()", check: "columns", seen: "NOT NULL"},
		{keys: `"only": {"lane": "slow"}`, check: "rows", seen: "selects none"},
		{sql: `UPDATE outbox SET "Status" = 'NEW'`, check: "rows", seen: "neither pending nor done"},
		{
			sql:   `INSERT INTO outbox ("Added") SELECT '2020-01-01' FROM generate_series(1, 200); INSERT INTO outbox ("Content") VALUES ('{'), ('{}')`,
			check: "rows", seen: "2 of 100 sampled rows would be parked",
		},
		{sql: tooLarge, only: "wal", check: "rows", seen: "larger than publish.max_row", key: "publish.max_row"},
		{sql: tooLarge, only: "poll", check: "rows", seen: "max_payload", key: "that limit in NATS"},
		{sql: tooLarge, only: "poll", check: "rows", seen: "the message has 1100", key: "that limit in NATS"},
		{sql: `UPDATE outbox SET "Name" = 'billing.paid'`, check: "rows", seen: `"billing.paid" is outside stream`, key: "streams[].subjects"},
		{stream: ".invoice.>", check: "rows", seen: `.order.placed" is outside stream`, key: "streams[].subjects"},
		{sql: `UPDATE outbox SET "Content" = '{'`, check: "rows", seen: "all of the newest", key: "outboxes[0].columns.payload"},
		{
			keys: `"columns": {"id": "Id", "created_at": "Added", "payload": "Content", "headers": "meta"}`,
			sql:  `ALTER TABLE outbox ADD meta jsonb DEFAULT '{"Nats-Msg-Id": "1"}'`, check: "rows", seen: "reserved", key: "outboxes[0].columns.headers",
		},
		{
			keys: `"only": {"lane": "fast"}`, sql: "INSERT INTO outbox (lane) VALUES ('slow'), ('slow'), ('slow')",
			check: "rows", seen: "newest 3 rows; one has lane = 'slow'",
		},
	} {
		t.Run(c.seen, func(t *testing.T) {
			t.Parallel()
			name := "m" + strconv.Itoa(i)
			s := newSetup(t, pg, nats, name, database)
			s.useFrameworkTable(c.keys)
			s.exec(c.sql)
			if c.stream != "" {
				nats.Stream(t, jetstream.StreamConfig{Name: strings.ToUpper(name), Subjects: []string{name + c.stream}})
				s.set("streams[0].create", false)
			}
			want := expected{check: c.check, level: doctor.Warn, seen: c.seen}
			if c.check == "columns" || c.key != "" {
				want.level = doctor.Fail
			}
			kinds := []string{"wal", "poll"}
			if !testkit.IsLong() && c.check != "order" {
				kinds = kinds[i%2:][:1]
			}
			if c.only != "" {
				kinds = []string{c.only}
			}
			for _, kind := range kinds {
				s.set("source.kind", kind)
				all := s.runDoctor()
				if kind == "wal" || c.seen != "no column orders" { // the check "polling" refuses such a table
					s.find(all, want)
				}
				if c.key != "" && !strings.Contains(s.find(all, want).Fix[0].Text, c.key) {
					t.Errorf("the fix does not name %s: %v", c.key, s.find(all, want).Fix)
				}
				s.wantTableUnaltered(all)
			}
		})
	}
}

// wantTableUnaltered allows only the optional change of the check order.
func (s *setup) wantTableUnaltered(all []doctor.Finding) {
	s.Helper()
	for _, f := range all {
		for _, step := range f.Fix {
			if f.Check != "order" && step.Kind == doctor.SQL && strings.Contains(step.Text, "ALTER TABLE") {
				s.Errorf("%s proposes %s", f.Check, step.Text)
			}
		}
	}
}

func TestProposedFixesResolveMappingProblems(t *testing.T) {
	polled := func(s *setup) {
		s.useFrameworkTable(`"order_by": "n"`)
		s.exec("ALTER TABLE outbox ADD n serial")
		s.set("source.kind", "poll")
	}
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "x", true, []fixCase{
		{name: "no index", do: polled, want: expected{check: "polling", level: doctor.Warn, seen: "no index"}},
		{name: "may update only another column", do: func(s *setup) {
			polled(s)
			s.usePolling()
			s.exec("GRANT SELECT, UPDATE (published_at) ON outbox TO " + s.useRole(""))
		}, want: expected{check: "polling", level: doctor.Fail, seen: "may not read and mark"}},
		{name: "the column of a path in lower case", do: func(s *setup) {
			s.useFrameworkTable("")
			s.set("outboxes[0].columns.payload.column", "content")
		}, want: expected{check: "columns", level: doctor.Fail, seen: "column content", alsoFailing: []string{"start"}}},
	})
}
