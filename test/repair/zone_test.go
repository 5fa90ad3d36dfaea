package repair_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// inZone returns a system whose server has a zone, and whose outbox has a number as its id and a created_at without a zone.
func inZone(t *testing.T, mode env.Mode, zone string) *env.System {
	t.Helper()
	return env.New(t, env.Options{
		Mode:     mode,
		Postgres: []testkit.PGOption{testkit.Conf("timezone", zone)},
		Setup:    "ALTER TABLE outbox ALTER created_at TYPE timestamp, DROP id, ADD id bigserial PRIMARY KEY",
	})
}

const rowInZone = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at) VALUES ('order', 1, 'made', '{}', now() AT TIME ZONE $1::text)"

func TestCommandsThatSelectByTimeNameTheZone(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := inZone(t, mode, "Asia/Tokyo")
			s.Config += "retention: {keep: 30d}\n"
			s.Start(t)
			testkit.Exec(t, s.URL, rowInZone, "UTC")
			s.AwaitConfirmed(t, time.Minute)

			const sign = "the newest created_at is the present time in UTC"
			replay := []string{"replay", "--redeliver", "--since", "30m", "--dry-run"}
			for _, args := range [][]string{replay, {"verify", "--until", "30m"}, {"maintain", "--dry-run", "--postgres-url", s.URL}} {
				wantText(t, run(t, s, 0, args...), "were read in Asia/Tokyo", sign, "set outboxes[].time_zone")
			}

			s.Config = strings.Replace(s.Config, "stream: OUTBOX", "stream: OUTBOX, time_zone: UTC", 1)
			out := run(t, s, 0, replay...)
			wantText(t, out, "1 row would be published", "were read in UTC")
			if strings.Contains(out, "time_zone") {
				t.Errorf("the advice stays after it was taken:\n%s", out)
			}
		})
	}
}

func TestAdviceAfterDriftFitsADatedIDAndALocalTime(t *testing.T) {
	t.Parallel()
	const zone = "America/Los_Angeles"
	s := inZone(t, env.Slot, zone)
	finishFirstStart(t, s)
	testkit.Exec(t, s.URL, "DELETE FROM outbox")
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate DROP TABLE outbox")
	testkit.Exec(t, s.URL, rowInZone, zone)
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate ADD TABLE outbox")

	for _, key := range []string{"", ", time_zone: " + zone} {
		s.Config = strings.Replace(s.Config, "stream: OUTBOX", "stream: OUTBOX"+key, 1)
		out := strings.ReplaceAll(run(t, s, 7, "run"), `\"`, `"`)
		wantText(t, out, "app/public.outbox/<id>@<created_at in microseconds since 1970>")
		query := regexp.MustCompile(`SELECT \* (FROM .*? WHERE .*?) \(published`).FindStringSubmatch(out)
		if query == nil || testkit.Value[int](t, s.URL, "SELECT count(*) "+query[1]) != 1 {
			t.Errorf("the query does not select the missing row:\n%s", out)
		}
	}
}
