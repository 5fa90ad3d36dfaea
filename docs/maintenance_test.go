package docs_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestExistingOutboxCanBeReplacedAsDocumented runs the steps of maintenance.md in the folder of a bridge that has a role of its own.
func TestExistingOutboxCanBeReplacedAsDocumented(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			replaceOutbox(t, kind)
		})
	}
}

func replaceOutbox(t *testing.T, kind string) {
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n, 'Placed' FROM generate_series(1, 10) n"
	w := newWeek(t, circumstances{Administrator: grantsMembership}, natsCircumstances{Layout: oneServer})
	w.sh.env = append(w.sh.env, "OWNER_URL="+w.loginAt(w.endpoint, "admin"))
	runAll := func(lines ...string) {
		for _, line := range lines {
			if refusal := w.try(line); refusal != "" {
				t.Fatal(refusal)
			}
		}
	}

	w.provide("DROP TABLE outbox, feature_outbox, features; DROP EXTENSION postgis")
	runAll(`tidegate migrate up --url "$OWNER_URL"`)
	w.provide(insert)
	setUp := commandsUnder(t, w.page, "Publish the first events", 4)
	setUp[0] += " --source-kind " + kind
	runAll(append(setUp, "tidegate verify")...)
	w.stop("run")

	page := read(t, "maintenance.md")
	sql := submatch("(?s)### An existing table.*?```sql\n(.*?)```", page)
	if kind == "poll" {
		sql = regexp.MustCompile(`ALTER PUBLICATION.*`).ReplaceAllString(sql, "")
	}
	if err := w.runAs("admin", sql); err != nil {
		t.Fatal(err)
	}
	w.sh.want("tidegate migrate up", 5, `what to do: run it as the owner of the database, with --url`)
	runAll(commandsUnder(t, page, "An existing table", 4)...)

	w.provide(insert)
	testkit.Eventually(t, time.Minute, func() bool { return w.stored() == 20 }, "the events of both tables are stored once")
	runAll("tidegate recover") // it fails while a gap is open
}
