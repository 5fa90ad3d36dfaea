package doctor_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// onTerminal returns what a terminal of 80 columns shows of a finding. It fails the test if the terminal would have to break a line.
func onTerminal(t *testing.T, f doctor.Finding, everything bool) string {
	t.Helper()
	var text strings.Builder
	out, _ := screen.WithFooter(&text)
	doctor.Print(out, []doctor.Finding{f}, everything)
	for line := range strings.Lines(text.String()) {
		if len(line) > 80 {
			t.Errorf("a line is too long: %s", line)
		}
	}
	return text.String()
}

func TestWrappedSQLCanBePasted(t *testing.T) {
	const name = `a\ b; c 'd  e' f g h i j k\`
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "paste", pg.PlainDatabase(t))
	s.exec(`ALTER TABLE outbox DROP id, ADD id uuid PRIMARY KEY; ALTER TABLE outbox RENAME TO "` + name + `"`)
	s.set("outboxes[0].table", "paste."+name)

	shown := onTerminal(t, s.find(s.runDoctor(), expected{check: "order", level: doctor.Warn}), false)
	for _, fix := range regexp.MustCompile(`fix: ([A-Z]{2,} .*(?:\n {14}.*)*)`).FindAllStringSubmatch(shown, -1) {
		s.admin(fix[1])
	}
	s.find(s.runDoctor(), expected{check: "order", level: doctor.OK})
}

func TestOnlyTheBestFixForThePreviousPlaceIsPrinted(t *testing.T) {
	const (
		key   = "previous_routing_key"
		place = "previous_place"
		row   = "INSERT INTO outbox (feature_id, feature_version, event_type, routing_key) VALUES (1, 1, 'created', "
	)
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	database := pg.Database(t)
	for name, c := range map[string]struct{ sql, best, other string }{
		"required": {"ALTER TABLE outbox ALTER routing_key SET NOT NULL", key, place},
		"cell":     {row + "'881f1d4895fffff')", key, place},
		"unused":   {row + "NULL)", place, key},
		"district": {row + "'district-7')", place, key},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, pg, nats, "best_"+name, database)
			s.exec(`DROP TABLE outbox; CREATE TABLE features (id bigint PRIMARY KEY, version int, geom geometry);
				INSERT INTO features VALUES (1, 1, 'POINT(1 2)');
				CREATE TABLE outbox (id bigserial PRIMARY KEY, feature_id int, feature_version int, event_type text, routing_key text,
					schema_version text, created_at timestamptz);` + c.sql)
			s.set("slot.snapshot", "publish")
			s.set("outboxes[0].kind", "feature")
			s.set("outboxes[0].feature", map[string]any{"table": s.get("source.name") + ".features"})
			s.set("outboxes[0].subject", s.get("source.name")+".{collection}.{h3}")

			want := expected{check: "previous-place", level: doctor.Warn}
			warning := s.find(s.runDoctor(), want)
			shown := onTerminal(t, warning, false)
			if !strings.Contains(shown, c.best) || strings.Contains(shown, c.other) || strings.Contains(shown, "REPLICA") {
				t.Errorf("want only %s in:\n%s", c.best, shown)
			}
			if all := onTerminal(t, warning, true); !strings.Contains(all, place) || !strings.Contains(all, "REPLICA") {
				t.Errorf("alternatives are missing in:\n%s", all)
			}
			s.checkFix(want)
		})
	}
}

func TestWhatManyOutboxesHaveAlikeIsSaidOnce(t *testing.T) {
	t.Parallel()
	s := newTenants(t, "alike", "poll", 6)
	s.exec("DROP PUBLICATION tidegate")
	printed := func(everything bool) string {
		var text strings.Builder
		out, _, _ := screen.New(&text, &text)
		doctor.Print(out, s.runDoctor(), everything)
		return text.String()
	}
	const seen = "no index of unpublished rows"
	shown := printed(false)
	if strings.Count(shown, seen) != 1 || !strings.Contains(shown, "alike.o2 and 3 more tables  "+seen) || strings.Count(printed(true), seen) != 6 {
		t.Errorf("want one finding, and with everything six:\n%s", shown)
	}
	for _, fix := range regexp.MustCompile(`fix: ((?:CREATE|COMMENT ON) INDEX .*)`).FindAllStringSubmatch(shown, -1) {
		s.admin(fix[1])
	}
	if shown := printed(false); strings.Contains(shown, seen) {
		t.Errorf("the fix does not serve every table:\n%s", shown)
	}
}

func TestFixesOfOtherOwnersAreNotMerged(t *testing.T) {
	var all []doctor.Finding
	for i, owner := range []string{"ann", "ann", "bob", "ann"} {
		table := fmt.Sprint("t", i, ".outbox")
		all = append(all, doctor.Finding{
			Check: "table", Object: table, Level: doctor.Fail, Seen: table + " is closed",
			Fix: []doctor.Step{{Kind: doctor.Do, Text: "as " + owner}, {Kind: doctor.SQL, Text: fmt.Sprint("OPEN ", i)}},
		})
	}
	var text strings.Builder
	out, _, _ := screen.New(&text, &text)
	doctor.Print(out, all, false)
	const want = "table t0.outbox, t1.outbox and t3.outbox <table> is closed fix: as ann fix: OPEN 0; fix: OPEN 1; fix: OPEN 3; " +
		"fail table t2.outbox t2.outbox is closed fix: as bob fix: OPEN 2;"
	if !strings.Contains(strings.Join(strings.Fields(text.String()), " "), want) {
		t.Errorf("the output is:\n%s", &text)
	}
}
