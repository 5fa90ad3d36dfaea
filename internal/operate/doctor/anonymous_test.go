package doctor_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestProposedSQLKeepsAnonymousRolesOut(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	testkit.Exec(t, pg.PlainDatabase(t), "DO $$ BEGIN CREATE ROLE anon; EXCEPTION WHEN duplicate_object OR unique_violation THEN END $$")
	openTo := func(who string) expected {
		return expected{check: "anonymous", level: doctor.Warn, seen: "open to " + who}
	}
	checkFixes(t, pg, testkit.NATS(t), "anon", true, []fixCase{
		{name: "column and sequence", want: openTo("PUBLIC, anon"), do: func(s *setup) {
			s.exec("GRANT SELECT (payload) ON outbox TO anon; GRANT ALL ON outbox_id_seq TO PUBLIC")
		}},
		{name: "partition of a table with row security", want: openTo("anon"), do: func(s *setup) {
			s.partition()
			s.exec(`ALTER TABLE outbox ENABLE ROW LEVEL SECURITY; GRANT ALL ON outbox TO PUBLIC;
				GRANT ALL ON rest TO anon; ALTER TABLE rest RENAME TO "The ""rest"""`)
		}},
		{name: "waiting changes", own: true, want: openTo("PUBLIC"), do: func(s *setup) {
			if _, err := migrations.Up(s.Context(), s.url, migrations.Options{}); err != nil {
				s.Fatal(err)
			}
			s.exec("GRANT ALL ON tidegate.uncaptured_rows TO PUBLIC")
			s.Cleanup(func() { s.admin("SET ROLE anon; SELECT relation, tried FROM tidegate.uncaptured_rows") })
		}},
	})
}

func TestServerThatReplicatesIsAcceptedAtAnyProvider(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "anyprovider", pg.PlainDatabase(t))
	for _, s.option.Provider = range []string{"render", "timescale"} {
		for _, f := range s.runDoctor() {
			if f.Level == doctor.Fail {
				t.Errorf("%s: %s: %s", s.option.Provider, f.Check, f.Seen)
			}
		}
	}
}
