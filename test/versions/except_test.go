package versions_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const exceptSetup = `CREATE TABLE piers (id int PRIMARY KEY); CREATE TABLE private (id int)`

// hasExcept reports whether the server has FOR ALL TABLES EXCEPT. If not, it requires that the server refuses the clause.
func hasExcept(t *testing.T, s *env.System) bool {
	t.Helper()
	if testkit.Value[bool](t, s.URL, "SELECT current_setting('server_version_num')::int >= 190000") {
		return true
	}
	if _, err := testkit.Connect(t, s.URL).Exec(t.Context(), "CREATE PUBLICATION p FOR ALL TABLES EXCEPT (TABLE outbox)"); err == nil {
		t.Error("this version has EXCEPT too")
	}
	return false
}

// followDoctor runs the statements with which doctor ends an exception, and requires that they keep the one of the table private.
func followDoctor(t *testing.T, s *env.System) {
	t.Helper()
	code, output := command(t, s, "doctor")
	fix := regexp.MustCompile(`ALTER PUBLICATION \w+ SET (ALL TABLES|\(publish_via)[^;\n]*`).FindAllString(output, -1)
	if code == 0 || !strings.Contains(output, "EXCEPT clause") || len(fix) == 0 {
		t.Fatalf("doctor ended with %d:\n%s", code, output)
	}
	testkit.Exec(t, s.URL, strings.Join(fix, ";"))
	left := testkit.Value[string](t, s.URL, "SELECT string_agg(prrelid::regclass::text, ' ') FROM pg_publication_rel WHERE prexcept")
	if left != "private" {
		t.Errorf("the exceptions are %q after %q", left, fix)
	}
}

func TestExceptedOutboxIsNoticedAndRecovered(t *testing.T) {
	testkit.Long(t)
	for _, bridge := range []string{"running", "stopped"} {
		t.Run(bridge, func(t *testing.T) {
			s := env.New(t, env.Options{Setup: exceptSetup})
			if !hasExcept(t, s) {
				return
			}
			testkit.Exec(t, s.URL, "DROP PUBLICATION tidegate; CREATE PUBLICATION tidegate FOR ALL TABLES WITH (publish = 'insert')")
			p := s.Start(t)
			testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET ALL TABLES EXCEPT (TABLE private)") // no drift
			insert(t, s, 10)
			s.AwaitAll(t, timeout)
			if bridge == "stopped" {
				env.Stop(t, p)
			}
			testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET ALL TABLES EXCEPT (TABLE private, TABLE outbox)")
			insert(t, s, 10)
			if bridge == "stopped" {
				p = s.Launch(t)
			}
			if code := p.Wait(t, timeout); code != exitcode.Drift {
				t.Fatalf("the bridge ended with %d, not %d", code, exitcode.Drift)
			}
			if code, output := command(t, s, "recover", "--yes"); code == 0 || !strings.Contains(output, "SET ALL TABLES EXCEPT") {
				t.Fatalf("recover ended with %d:\n%s", code, output)
			}
			followDoctor(t, s)
			mustSucceed(t, s, "recover", "--yes")
			s.Start(t)
			wantClean(t, s)
		})
	}
}

func TestExceptedTableIsReportedAndCopiedAfterwards(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{Setup: exceptSetup, Config: env.Config + "tables: [{table: public.piers, columns: [], stream: OUTBOX}]\nslot: {tables_publication: whole}\n"})
	if !hasExcept(t, s) {
		return
	}
	testkit.Exec(t, s.URL, `DROP PUBLICATION whole;
		CREATE PUBLICATION whole FOR ALL TABLES EXCEPT (TABLE private, TABLE outbox) WITH (publish_via_partition_root, publish_generated_columns = stored)`)
	p := s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1)")
	stored := func(want uint64) func() bool {
		return func() bool {
			n, known := s.Stored()
			return known && n >= want
		}
	}
	testkit.Eventually(t, timeout, stored(1), "the table is published")
	testkit.Exec(t, s.URL, "ALTER PUBLICATION whole SET ALL TABLES EXCEPT (TABLE private, TABLE piers)")
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (2)")
	p.WaitLog(t, timeout, "EXCEPT clause")
	before, _ := s.Stored()
	followDoctor(t, s)
	testkit.Eventually(t, timeout, stored(before+2), "both rows are copied")
}
