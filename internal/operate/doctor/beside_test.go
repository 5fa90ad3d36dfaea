package doctor_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestDoctorFindsNoFailureBesideARunningBridge(t *testing.T) {
	testkit.Long(t)
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t, testkit.NATSBridgeUser("permissions: {}")), "beside", pg.PlainDatabase(t))
	s.set("http.listen", "127.0.0.1:0")
	s.useInitPermissions()
	for _, f := range s.runDoctor() {
		if f.Level != doctor.OK && !slices.Contains([]string{"postgres-keep-size", "postgres-messages", "role-monitor", "stream-puback"}, f.Check) {
			t.Errorf("before the first start, with the permissions that init prints: %+v", f)
		}
	}
	b, err := service.New(s.load(), testLog())
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- b.Run(ctx) }()
	seen := func(check, part string) func() bool {
		return func() bool {
			all := s.runDoctor()
			if n := doctor.Failed(all); n > 0 {
				return false
			}
			for _, f := range all {
				if f.Check == check && strings.Contains(f.Seen, part) {
					return true
				}
			}
			return false
		}
	}
	testkit.Eventually(t, 30*time.Second, func() bool {
		all := s.runDoctor()
		return doctor.Failed(all) == 0 && doctor.BridgeRuns(all)
	}, "the bridge holds the slot")
	s.exec("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'made')")
	testkit.Eventually(t, 30*time.Second, seen("history", "belongs to this database"), "the checkpoint is compared")
	testkit.Eventually(t, 30*time.Second, seen("stream", "messages in it: 1"), "the row is stored")
	stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 30*time.Second, seen("slot", "is free"), "the bridge has released the slot")
	if doctor.BridgeRuns(s.runDoctor()) {
		t.Error("a bridge that has ended counts as running")
	}
}

// Every role may see who owns a transaction. Only some roles may see how long it has been open.
func TestOpenTransactionIsReportedEvenIfItsAgeIsHidden(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t, testkit.NATSBridgeUser("permissions: {}")), "hidden", pg.PlainDatabase(t))
	s.useInitPermissions()
	pid := s.openTransaction("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e')").PgConn().PID()
	s.option.LongTransaction = time.Millisecond
	who := fmt.Sprintf("pid %d (user postgres", pid)
	for _, step := range s.find(s.runDoctor(), expected{check: "postgres-transactions", level: doctor.Unknown, seen: "how long the transaction of " + who}).Fix {
		s.apply(step)
	}
	s.find(s.runDoctor(), expected{check: "postgres-transactions", level: doctor.Warn, seen: who})
}

func TestChangesWithoutAnEventAreReported(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "uncaptured", pg.PlainDatabase(t))
	if _, err := migrations.Up(t.Context(), s.url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	s.exec("CREATE TABLE public.orders (id int PRIMARY KEY)")
	orders := migrations.Capture{Table: "public.orders", Columns: []string{"id"}}
	if _, err := orders.Create(t.Context(), s.url); err != nil {
		t.Fatal(err)
	}
	s.exec("ALTER TABLE public.outbox RENAME TO away; INSERT INTO public.orders VALUES (1), (2); ALTER TABLE public.away RENAME TO outbox")
	s.useRole("REPLICATION") // the check needs no privileges
	s.find(s.runDoctor(), expected{check: "uncaptured", object: "public.orders", level: doctor.Warn, seen: ": 2"})
	if _, err := orders.Create(t.Context(), s.url); err != nil {
		t.Fatal(err)
	}
	all := s.runDoctor()
	if i := slices.IndexFunc(all, func(f doctor.Finding) bool { return f.Check == "uncaptured" }); i < 0 || all[i].Level != doctor.OK {
		t.Errorf("after the trigger was created again: %+v", all)
	}
}
