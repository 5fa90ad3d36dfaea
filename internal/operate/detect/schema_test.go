package detect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestPatternsTakeWhatCanBePublished(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, strings.ReplaceAll(`CREATE SCHEMA a; CREATE SCHEMA "B c"; CREATE SCHEMA empty; CREATE SCHEMA odd; CREATE SCHEMA tidegate;
		CREATE TABLE a.boats @; CREATE TABLE "B c".boats @; CREATE TABLE "B c".a_boats @; CREATE TABLE a."*" @; CREATE VIEW a.seen AS SELECT 1;
		CREATE TABLE a.fixes @ PARTITION BY LIST (id); CREATE TABLE a.fixes_1 PARTITION OF a.fixes FOR VALUES IN (1);
		CREATE TABLE a.outbox (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb);
		CREATE TABLE odd.fixes_2 PARTITION OF a.fixes FOR VALUES IN (2); CREATE TABLE odd.log (line text); CREATE UNLOGGED TABLE odd.cache @;
		CREATE TABLE odd."x.y" @; CREATE TABLE odd."x""y" @; CREATE TABLE odd.nothing (); CREATE TABLE tidegate.own @;
		CREATE TABLE odd.private @; ALTER TABLE odd.private ENABLE ROW LEVEL SECURITY;
		CREATE TABLE odd.lent @; ALTER EXTENSION plpgsql ADD TABLE odd.lent`, "@", "(id int PRIMARY KEY)"))
	conn := testkit.Connect(t, url)
	for _, c := range []struct {
		tables, outboxes []string
		want             []string // the beginning of each line
	}{
		{tables: []string{"A.*", "a.*"}, want: []string{"a.*", "a.boats", "a.fixes", "-a.outbox: it looks like an outbox"}},
		{tables: []string{`a."*"`}, want: []string{"a.*"}},
		{tables: []string{"a.*", "a.outbox"}, want: []string{"a.outbox", "a.*", "a.boats", "a.fixes"}},
		{tables: []string{"a.*", "empty.*"}, outboxes: []string{"outbox"}, want: []string{"a.*", "a.boats", "a.fixes", "empty"}},
		{tables: []string{`"B c".*`, "a.boats"}, want: []string{"a.boats a_boats_", "B c.a_boats", "B c.boats B c_boats"}},
		{tables: []string{"odd.*", "tidegate.*"}, want: []string{
			`-odd.cache: odd.cache is unlogged`, "-odd.fixes_2: it is a partition of a.fixes", "-odd.lent: it belongs to extension", "-odd.log: it has no primary key",
			"-odd.nothing: it has no primary key", "-odd.private: row security", `-odd.x"y: its name contains`, "-odd.x.y: its name", "-tidegate.own: it belongs to tidegate",
		}},
		{tables: []string{"odd.*", "odd.log"}, want: []string{"check table odd.log: it has no primary key"}},
		{tables: []string{"a.*", "b.*"}, want: []string{`find tables "b.*": no such schema`}},
	} {
		p, err := detect.Tables(t.Context(), conn, detect.Request{Tables: c.tables, Outboxes: c.outboxes, Role: "not_yet"})
		var got []string
		for _, table := range p.Tables {
			got = append(got, fmt.Sprint(table.Name, " ", table.Keys["collection"]))
		}
		for _, table := range p.Omitted {
			got = append(got, "-"+table.Table+": "+table.Reason)
		}
		if got = append(got, p.Empty...); err != nil {
			got = []string{err.Error()}
		}
		matches := len(got) == len(c.want)
		for i := 0; matches && i < len(got); i++ {
			matches = strings.HasPrefix(got[i], c.want[i])
		}
		if !matches {
			t.Errorf("%q:\n got %q\nwant %q", c.tables, got, c.want)
		}
	}
}
