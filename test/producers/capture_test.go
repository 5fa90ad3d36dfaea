package producers_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// No later change of the table retries the one that waits.
func TestBridgeResumesACaptureAndCommandsReportItsEnd(t *testing.T) {
	testkit.Long(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			const table = "CREATE TABLE berths (id int PRIMARY KEY)"
			url := testkit.Postgres(t).PlainDatabase(t)
			_, err := migrations.Up(t.Context(), url, migrations.Options{})
			must(t, err)
			testkit.Exec(t, url, table)
			_, err = migrations.Capture{Table: "berths", Columns: []string{"id"}}.Create(t.Context(), url)
			must(t, err)
			s := initialize(t, url, kind)
			prints := func(command, text string) {
				t.Helper()
				if _, out := testkit.Binary(t).Run(t, patience, s.call(command)); !strings.Contains(out, text) {
					t.Errorf("%s does not print %q:\n%s", command, text, out)
				}
			}
			bridge := s.run()

			other := testkit.Connect(t, url)
			_, err = other.Exec(t.Context(), "BEGIN; LOCK outbox IN SHARE MODE")
			must(t, err)
			testkit.Exec(t, url, "SET LOCAL lock_timeout = '10ms'; INSERT INTO berths VALUES (1)")
			prints("status", "public.berths: changes wait")
			must(t, other.Close(t.Context()))
			s.awaitStored(1)

			testkit.Exec(t, url, "DROP TABLE berths;"+table) // as ogr2ogr -overwrite does
			prints("status", "public.berths: the capture has ended")
			prints("doctor", "the capture has ended")
			bridge.WaitLog(t, patience, "the capture has ended")
		})
	}
}
