package doctor_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOneWalsenderIsEnoughUnlessTheStartCopies(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, testkit.Conf("max_wal_senders", "1"))
	s := newSetup(t, pg, testkit.NATS(t), "senders", pg.PlainDatabase(t))
	want := func(level doctor.Level, seen string) doctor.Finding {
		t.Helper()
		return s.find(s.runDoctor(), expected{check: "postgres-capacity", object: "walsenders", level: level, seen: seen})
	}

	want(doctor.Fail, "needs two") // even empty outboxes are copied
	s.set("slot.snapshot", "skip")
	want(doctor.OK, "")
	s.runUntilStored(s.insert)

	s.set("slot.snapshot", "publish") // a start that resumes copies nothing
	want(doctor.OK, "")
	s.set("slot.on_lost", "replay")
	want(doctor.Warn, "slot.on_lost")

	s.admin("SELECT pg_drop_replication_slot('s_senders')")
	for _, step := range want(doctor.Fail, "needs two").Fix {
		s.apply(step)
	}
	want(doctor.OK, "of 10")
}

// A start has a walsender before it holds the slot.
func TestTheWalsenderOfAStartCountsAsTheBridges(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t, testkit.Conf("max_wal_senders", "2"))
	s := newSetup(t, pg, testkit.NATS(t), "starting", pg.PlainDatabase(t))

	for _, c := range []struct {
		name  string
		level doctor.Level
	}{{"tidegate_s_starting", doctor.OK}, {"another", doctor.Fail}} {
		testkit.Eventually(t, time.Minute, func() bool {
			return testkit.Value[int](t, s.url, "SELECT count(*) FROM pg_stat_replication") == 0
		}, "earlier walsenders have ended")
		conn, err := pgconn.Connect(t.Context(), s.url+"&replication=database&application_name="+c.name)
		if err != nil {
			t.Fatal(err)
		}
		s.find(s.runDoctor(), expected{check: "postgres-capacity", object: "walsenders", level: c.level, seen: "1 of 2"})
		_ = conn.Close(t.Context())
	}
}
