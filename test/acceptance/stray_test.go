package acceptance_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// WIN1252 has no character for the byte 0x81. PostgreSQL stores it, and fails whenever it has to send it as UTF-8.

func (s *system) succeed(t *testing.T, c change, args ...string) string {
	t.Helper()
	code, out := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config, Env: c})
	if code != 0 {
		t.Fatalf("%v ended with %d: %s", args, code, out)
	}
	return out
}

// bodies returns the bodies in the stream that are not empty, once it has n messages.
func (s *system) bodies(t *testing.T, n uint64) (all []string) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool { return s.messages(t) >= n }, "%d messages are stored", n)
	for _, m := range s.readStream(t, "OUTBOX") {
		if strings.Contains(string(m.Data), `\u0000`) || slices.Contains(m.Data, 0) || strings.Contains(string(m.Data), "\uFFFD") {
			t.Errorf("a value was invented: %q", m.Data)
		}
		all = append(all, string(m.Data))
	}
	return all
}

func TestOutboxRowThatCannotBeConvertedIsParkedUntilItIsCorrected(t *testing.T) {
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			pg := testkit.SharedPostgres(t)
			s := systemOn(t, pg, pg.EncodedDatabase(t, "WIN1252"))
			c := change{
				"TIDEGATE_SOURCE_KIND": kind, "TIDEGATE_SLOT_SNAPSHOT": "publish",
				"TIDEGATE_OUTBOXES": `[{"table": "public.outbox", "published": "sent_at", "columns": {"aggregate_id": {"column": "payload", "path": "boat"}}}]`,
			}
			testkit.Exec(t, s.url, "ALTER TABLE outbox ADD sent_at timestamptz, ADD remark text DEFAULT E'unmapped \\x81'")
			s.grant(t, c)
			insert := func(boat, name string) {
				testkit.Exec(t, s.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
					VALUES ('boat', '', 'named', jsonb_build_object('boat', '`+boat+`', 'name', E'`+name+`'::text))`)
			}
			insert("old", `\x81vila`)
			p := s.launch(t, c)
			s.awaitParked(t, 1)
			insert("new", `\x81vila`)
			insert("new", "behind")
			insert("other", `F\xe4hre \x80`)
			parked := map[string]int{"wal": 3, "poll": 2}[kind] // with polling, a row waits in its table
			s.awaitParked(t, parked)
			if got := s.bodies(t, 1); !slices.Equal(got, []string{`{"boat": "other", "name": "Fähre €"}`}) {
				t.Errorf("published %q", got)
			}
			if out := s.succeed(t, c, "parked", "list"); !strings.Contains(out, "0x81") {
				t.Errorf("the reason does not name the byte:\n%s", out)
			}
			if out := s.succeed(t, c, "explain", s.awaitParked(t, parked)[0].ID); !strings.Contains(out, "0x81") {
				t.Errorf("explain does not name the byte:\n%s", out)
			}
			s.succeed(t, c, "verify")
			stop(t, p)

			testkit.Exec(t, s.url, `UPDATE outbox SET payload = replace(payload::text, E'\x81', 'A')::jsonb`)
			s.launch(t, c).WaitReady(t, time.Minute)
			s.succeed(t, c, "parked", "retry", "--all")
			got := slices.DeleteFunc(s.bodies(t, 4), func(body string) bool { return !strings.Contains(body, "new") })
			if !slices.Equal(got, []string{`{"boat": "new", "name": "Avila"}`, `{"boat": "new", "name": "behind"}`}) {
				t.Errorf("after the correction: %q", got)
			}
			s.succeed(t, c, "verify")
		})
	}
}

func TestOutboxRowWhoseIDCannotBeConvertedCanBeDiscarded(t *testing.T) {
	testkit.Long(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			pg := testkit.SharedPostgres(t)
			s := systemOn(t, pg, pg.EncodedDatabase(t, "WIN1252"))
			c := change{"TIDEGATE_SOURCE_KIND": kind, "TIDEGATE_SLOT_SNAPSHOT": "publish", "TIDEGATE_OUTBOXES": `[{"table": "public.outbox", "published": "sent_at"}]`}
			testkit.Exec(t, s.url, `ALTER TABLE outbox ALTER id TYPE text, ADD sent_at timestamptz;
				INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, sent_at) VALUES (E'a\x81', 'boat', E'b\x8d', 'named', '1', NULL),
				('next', 'boat', 'other', 'named', '2', NULL), (E'c\x81', 'boat', 'other', 'named', '3', now())`)
			s.grant(t, c)
			if kind == "poll" { // another relay has marked the last row
				s.succeed(t, c, "accept", "--yes")
			}
			p := s.launch(t, c)
			s.awaitParked(t, 1)
			s.bodies(t, 1)
			stop(t, p)
			s.launch(t, c).WaitReady(t, time.Minute)
			s.succeed(t, c, "verify")
			s.succeed(t, c, "parked", "discard", "--yes", strconv.FormatUint(s.awaitParked(t, 1)[0].Queue, 10))
			s.insert(t, 1)
			if got := s.bodies(t, 2); !slices.Equal(got, []string{"2", "{}"}) {
				t.Errorf("published %q", got)
			}
			s.succeed(t, c, "verify")
		})
	}
}

func TestFeatureWithAPropertyThatCannotBeConvertedIsParked(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	url := pg.EncodedDatabase(t, "WIN1252")
	testkit.Exec(t, url, "CREATE EXTENSION postgis")
	s := featureSystemIn(t, pg, url)
	testkit.Exec(t, url, `ALTER TABLE features ADD name text DEFAULT E'\x81vila'`)
	s.config = strings.NewReplacer("public.features}", "public.features, properties: [name]}", "kind: feature", "kind: feature\n    geometry: wal").Replace(s.config)
	s.grant(t, nil)
	s.start(t)
	s.createFeature(t, "1", "'SRID=4326;POINT(13 52)'")
	if reason := s.awaitParked(t, 1)[0].Reason; !strings.Contains(reason, "0x81") {
		t.Errorf("the reason is %q", reason)
	}
	testkit.Exec(t, url, `UPDATE features SET name = E'\xc1vila'`)
	s.succeed(t, nil, "parked", "retry", "--all")
	s.wantProperties(t, 1, `ok ok {"name":"Ávila"}`)
}

func TestTableRowThatCannotBeConvertedStopsNeitherCopyNorChanges(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := systemOn(t, pg, pg.EncodedDatabase(t, "WIN1252"))
	c := change{"TIDEGATE_SLOT_SNAPSHOT": "publish", "TIDEGATE_TABLES": `[{"table": "public.fähren", "columns": ["größe", "kind"]}]`}
	testkit.Exec(t, s.url, `CREATE TYPE kind AS ENUM (E'\x81'); CREATE TABLE U&"f\00E4hren" (code text PRIMARY KEY, U&"gr\00F6\00DFe" text, kind kind);
		ALTER TABLE U&"f\00E4hren" REPLICA IDENTITY FULL;
		INSERT INTO U&"f\00E4hren" VALUES ('a', E'\x81'), ('b', E'\x80'), (E'z\x81', 'in its key')`)
	s.succeed(t, nil, "init", "--url", s.url, "--table", "fähren", "-o", "-")
	s.grant(t, c)
	s.launch(t, c)
	s.awaitParked(t, 2)
	testkit.Exec(t, s.url, `UPDATE U&"f\00E4hren" SET U&"gr\00F6\00DFe" = 'corrected' WHERE code = 'a'; INSERT INTO U&"f\00E4hren" VALUES ('c', 'new')`)
	parked := s.awaitParked(t, 3)
	for _, r := range parked {
		if strings.Contains(r.Reason, `"code"`) {
			s.succeed(t, c, "parked", "discard", "--yes", strconv.FormatUint(r.Queue, 10))
		}
	}
	s.succeed(t, c, "parked", "retry", "--all")
	s.awaitParked(t, 0)
	got := strings.Join(s.bodies(t, 5), "\n")
	for _, want := range []string{`"größe":"€"`, `"größe":"new"`, `"größe":"corrected","kind":null},"previous":{"properties":null}`} {
		if !strings.Contains(got, want) {
			t.Errorf("no message has %s:\n%s", want, got)
		}
	}
}
