package outboxes_test

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func (s *system) wantText(what, text string, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.Errorf("%s does not have %q:\n%s", what, part, text)
		}
	}
}

func TestFirstStartDoesWhatInitAndDoctorHaveShown(t *testing.T) {
	common := []string{
		"skips 2 rows that status shows as done", `skips 1 row that the key "only" leaves out (dead_at)`,
		"status and processed_at disagree on 1 row", "shard, last_error",
	}
	for name, c := range map[string]struct {
		flags, plan, ids []string
	}{
		"by default it polls": {nil, []string{"publishes 2 rows", "holds 1 row", "sets status to 2"}, []string{"3", "4"}},
		"slot":                {[]string{"--source-kind", "wal"}, []string{"publishes 3 rows", "send_after is in the future in 1 row", "relay"}, []string{"3", "4", "7"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, "attempts")
			out := s.command(append([]string{"init", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(), "-o", s.file}, c.flags...)...)
			s.wantText("init", out, slices.Concat(common, c.plan, []string{"Tidegate-Id: " + c.ids[len(c.ids)-1]})...)
			if asks := strings.Contains(out, "Question about source.kind"); asks != (c.flags != nil) {
				t.Errorf("init prints:\n%s", out)
			}
			s.accept()
			if file := read(t, s.file); strings.Count(file, "\n") > 50 {
				t.Errorf("the file is long:\n%s", file)
			}
			s.grant()
			testkit.Exec(t, s.url, "INSERT INTO outbox (id, status, last_error, processed_at) VALUES (5, 1, 'refused', now())")
			s.wantText("doctor", s.command("doctor"), slices.Concat(c.plan, common, []string{"skips 1 row whose status is 1"})...)
			bridge := s.start()
			if got := slices.Sorted(maps.Keys(s.messages(len(c.ids)))); !slices.Equal(got, c.ids) {
				t.Errorf("published %v, want %v", got, c.ids)
			}
			s.command("verify") // it needs the bridge, because other tests write WAL to this server
			s.stop(bridge)
			s.messages(len(c.ids))
			out = s.command("doctor")
			if warns := strings.Contains(out, "looks like the time at which a row is due"); strings.Contains(out, "first-start") || warns != (c.flags != nil) {
				t.Errorf("after the first start, doctor prints:\n%s", out)
			}
		})
	}
}

func TestPollingWritesNoGuessedNumberBeforeTheUserHasChosen(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "attempts")
	testkit.Exec(t, s.url, "ALTER TABLE outbox DROP last_error, DROP processed_at")
	s.wantText("init", s.draft("poll"), "Nothing shows which value of status", "!choose")
	if code, out := testkit.Binary(t).Run(t, patience, s.call("run")); code != 2 || !strings.Contains(out, "outboxes[0].published") {
		t.Fatalf("run ended with %d:\n%s", code, out)
	}
	const answer = `published: {column: status, pending: ["0"], done: "2"}`
	s.edit("published: !choose", "", "#"+answer, answer)
	s.start()
	s.messages(2)
	testkit.Eventually(t, patience, func() bool { return s.count("outbox", "status = 2") == 4 }, "the rows are marked")
}

func TestInitWritesAFileForADatabaseOfPostgresURLThatIsAway(t *testing.T) {
	s := &system{T: t, file: t.TempDir() + "/tidegate.yaml"}
	out := s.command("init", "--postgres-url", "postgres:///app?host="+t.TempDir(), "-o", s.file)
	s.wantText("init", out, "was not searched", "--url")
	s.command("config", "check")
}

func TestRowsAreDueInTheZoneThatDoctorAsksFor(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "symfony-messenger")
	testkit.Exec(t, s.url, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = %L', current_database(), 'America/New_York'); END $$`)
	s.wantText("init", s.draft("poll"), "In which zone")
	s.edit("time_zone: !choose", "") // as in a file that was written by hand
	testkit.Exec(t, s.url, "UPDATE messenger_messages SET created_at = now() AT TIME ZONE 'UTC', available_at = now() AT TIME ZONE 'UTC' WHERE id = 1")
	s.grant()
	s.wantText("doctor", s.command("doctor"), "created_at is then in the future", "outboxes[0].time_zone: UTC")
	s.edit("    due:", "    time_zone: UTC\n    due:")
	s.start()
	s.messages(1)
}

// edit replaces texts in the configuration.
func (s *system) edit(pairs ...string) {
	s.Helper()
	if err := os.WriteFile(s.file, []byte(strings.NewReplacer(pairs...).Replace(read(s.T, s.file))), 0o600); err != nil {
		s.Fatal(err)
	}
}

func TestInitNamesWeaknessesAndLeavesTheirFixesToDoctor(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t, "article-feature-outbox")
			testkit.Exec(t, s.url, `TRUNCATE feature_outbox;
				CREATE TABLE outbox (id uuid PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
					payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`)

			out := s.draft(kind)
			s.wantText("init", out, "may be out of order", "lost events from expired ones", "no message to its old area", "tidegate doctor")
			if strings.Contains(out, "ALTER TABLE") || strings.Count(out, "\n") > 24 {
				t.Errorf("init prints optional SQL, or more than 24 lines:\n%s", out)
			}
			s.grant()
			s.wantText("doctor", s.command("doctor"), "fix: DO $$", "ADD previous_routing_key")
		})
	}
}
