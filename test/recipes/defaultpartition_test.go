package recipes_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// onlyDefaultPartition drops the other partitions of the outbox. It also creates the table of the writers.
const onlyDefaultPartition = `DO $$ DECLARE part regclass; BEGIN
	FOR part IN SELECT inhrelid FROM pg_inherits WHERE inhparent = 'outbox'::regclass AND inhrelid <> 'outbox_default'::regclass LOOP
		EXECUTE format('DROP TABLE %s', part);
	END LOOP; END $$;
	CREATE TABLE orders (id int PRIMARY KEY, version int)`

const insertTwenty = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'cart', n % 3, 'changed' FROM generate_series(1, 20) n`

// crowded is a system whose rows all go to the default partition. Its duplicate window is too short to hide a repeat.
type crowded struct {
	*env.System
	t *testing.T
}

func newCrowded(t *testing.T, mode env.Mode) crowded {
	t.Helper()
	config := strings.Replace(env.Config, "duplicate_window: 2s", "duplicate_window: 1s", 1)
	o := env.Options{Mode: mode, Config: config, Owned: true, Migrations: migrations.Options{Partition: migrations.Daily}, Setup: onlyDefaultPartition}
	return crowded{env.New(t, o), t}
}

// publishTwenty writes rows, and waits until NATS has stored them and has forgotten their ids.
func (s crowded) publishTwenty() {
	s.t.Helper()
	testkit.Exec(s.t, s.URL, insertTwenty)
	s.AwaitAll(s.t, time.Minute)
	s.AwaitConfirmed(s.t, time.Minute)
	testkit.AwaitForgottenIDs(s.t, s.JS, env.Stream)
}

// interrupt kills the bridge. A poller has then stored a batch, and has neither marked nor deleted its rows.
func (s crowded) interrupt(bridge *testkit.Process) {
	s.t.Helper()
	if !s.Mode.Polls() {
		bridge.Kill(s.t)
		return
	}

	const blocked = " FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = 1 AND NOT granted"
	_, err := testkit.Connect(s.t, s.URL).Exec(s.t.Context(), `SELECT pg_advisory_lock(1);
		CREATE FUNCTION block() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
		CREATE TRIGGER block AFTER UPDATE OR DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION block()`)
	if err != nil {
		s.t.Fatal(err)
	}
	testkit.Exec(s.t, s.URL, insertTwenty)
	testkit.Eventually(s.t, time.Minute, func() bool { return testkit.Value[bool](s.t, s.URL, "SELECT count(*) > 0"+blocked) }, "the batch is stored")

	bridge.Kill(s.t)
	testkit.Exec(s.t, s.URL, "SELECT pg_terminate_backend(pid)"+blocked)
	testkit.Exec(s.t, s.URL, "DROP FUNCTION block CASCADE")
	testkit.AwaitForgottenIDs(s.t, s.JS, env.Stream)
}

// command runs a command that must succeed.
func (s crowded) command(args ...string) {
	s.t.Helper()
	if code, out := s.Program.Run(s.t, time.Minute, testkit.Call{Args: args, Config: s.Config}); code != 0 {
		s.t.Fatalf("%v: exit code %d:\n%s", args, code, out)
	}
}

// move runs the statements of the manual for the day of the oldest row, and returns how many rows the new partition has.
func (s crowded) move() int {
	s.t.Helper()
	const heading = "Move rows out of the default partition"
	day := testkit.Value[time.Time](s.t, s.URL, "SELECT coalesce(min(created_at), now()) FROM outbox").UTC()
	suffix := day.Format("20060102")
	dates := strings.NewReplacer("FIRST_DAY", day.Format(time.DateOnly), "NEXT_DAY", day.AddDate(0, 0, 1).Format(time.DateOnly), "YYYYMMDD", suffix)
	page{heading: dates.Replace(readPage(s.t, "docs/maintenance.md")[heading])}.run(s.t, s.Owner, heading)
	return testkit.Value[int](s.t, s.URL, "SELECT count(*) FROM outbox_p"+suffix)
}

// awaitReportEnded waits until the bridge has accepted the comment on the new partition. On PostgreSQL 13 and 14, it reconnects first.
func (s crowded) awaitReportEnded() {
	s.t.Helper()
	bucket, err := s.JS.Stream(s.t.Context(), "KV_tidegate_parked")
	if err != nil {
		s.t.Fatal(err)
	}
	testkit.Eventually(s.t, time.Minute, func() bool {
		var b outboxsql.Boundary
		m, err := bucket.GetLastMsgForSubject(s.t.Context(), "$KV.tidegate_parked.answer."+env.Source+".boundary.*")
		if err != nil || json.Unmarshal(m.Data, &b) != nil {
			return false
		}
		for _, part := range b.Parts {
			if part.Unsent || part.StaleUntil != 0 {
				return false
			}
		}
		return len(b.Parts) == 2 // the default partition was attached too
	}, "the moved rows are no longer reported")
}

// checkStoredOnce compares the stream with the committed rows. tidegate must report no row either.
func (s crowded) checkStoredOnce() {
	s.t.Helper()
	s.AwaitConfirmed(s.t, time.Minute)
	testkit.AllStored(s.t, time.Minute, s.URL, s.NATS, env.Stream, s.Table)
	if s.Mode != env.Delete { // no row is left to verify
		s.command("verify")
	}
}

func TestRowsLeaveTheDefaultPartitionBesideWriters(t *testing.T) {
	t.Parallel()
	for _, mode := range env.Modes() {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newCrowded(t, mode)
			s.Start(t)
			s.publishTwenty()

			application := startWriters(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, aggregate_version) VALUES ('order', $1::int::text, 'changed', $2)")
			application.awaitMore(t, 100)
			if moved := s.move(); moved < 20 && mode != env.Delete {
				t.Errorf("the new partition has only %d rows", moved)
			}
			application.awaitMore(t, 100)
			application.stop(t)
			s.checkStoredOnce()
		})
	}
}

// The moved rows are published, parked, waiting behind the parked one, stored but not marked, or not yet read.
func TestUnpublishedRowsLeaveTheDefaultPartition(t *testing.T) {
	t.Parallel()
	for _, mode := range env.Modes() {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newCrowded(t, mode)
			parked := env.NewParking(t, s.URL, s.NATS)
			parked.SetMaxMsgSize(2000)
			bridge := s.Start(t)
			s.publishTwenty()
			parked.Insert("large", 1, 5000)
			parked.WantStates("parked 1")
			parked.Insert("large", 2, 1)
			s.interrupt(bridge)
			testkit.Exec(t, s.URL, insertTwenty)

			if moved := s.move(); moved == 0 {
				t.Error("the new partition has no rows")
			}
			testkit.Exec(t, s.URL, insertTwenty)

			parked.SetMaxMsgSize(-1)
			s.Start(t)
			if why := parked.RequestAndWait(parking.Retry, "1"); why != "" {
				t.Fatalf("the retry is refused: %s", why)
			}
			s.checkStoredOnce()
		})
	}
}

// Without the comment of the manual's statements, the rows would count as unsent, and the stream could not show that they were sent.
func TestRecoveryRepeatsNoMovedRowWhoseMessageHasExpired(t *testing.T) {
	t.Parallel()
	s := newCrowded(t, env.Slot)
	s.NATS.Stream(t, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgs: 5, Duplicates: time.Second})
	bridge := s.Start(t)
	s.publishTwenty()
	s.command("verify")

	s.move()
	env.Stop(t, bridge)
	s.Start(t) // a start examines the partitions
	if testkit.Value[bool](t, s.URL, "SELECT current_setting('server_version_num')::int < 150000") {
		s.awaitReportEnded()
	}
	s.command("recover", "--yes")
	if stored, _ := s.Stored(); stored != 20 {
		t.Errorf("20 rows were stored as %d messages", stored)
	}
}

// This is the exception that docs/guarantees.md names.
func TestOnlyASlotRepeatsRowsThatAreInsertedAgain(t *testing.T) {
	t.Parallel()
	for mode, want := range map[env.Mode]uint64{env.Slot: 60, env.Mark: 40} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newCrowded(t, mode)
			s.Start(t)
			s.publishTwenty()

			testkit.Exec(t, s.URL, "WITH moved AS (DELETE FROM outbox RETURNING *) INSERT INTO outbox OVERRIDING SYSTEM VALUE SELECT * FROM moved")
			testkit.Exec(t, s.URL, insertTwenty)
			s.AwaitConfirmed(t, time.Minute)
			if stored, _ := s.Stored(); stored != want {
				t.Errorf("40 rows were stored as %d messages, want %d", stored, want)
			}
		})
	}
}
