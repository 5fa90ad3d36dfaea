package start_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// source.name defaults to the name of the database.
func TestRenamedDatabaseNeedsItsFormerSourceName(t *testing.T) {
	for name, prepare := range map[string]string{
		"system identifier readable by SQL": "SELECT",
		"system identifier not readable":    "REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC",
	} {
		t.Run(name, func(t *testing.T) { testRenamed(t, prepare) })
	}
}

func testRenamed(t *testing.T, prepare string) {
	text := strings.Replace(inprocess.Config, "source: {name: app}\n", "", 1) + "slot: {snapshot: skip}\n"
	pg, nats := testkit.SharedPostgres(t), inprocess.LeastPrivilegeNATS(t)
	before := pg.PlainDatabase(t)
	testkit.Exec(t, before, inprocess.OutboxTable)
	testkit.Exec(t, before, prepare)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, before, nats, text)
	js := nats.JetStream(t)
	b := inprocess.Start(t, cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, before, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	testkit.Exec(t, before, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the row is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}

	former, after := pg.Rename(t, before)
	testkit.Exec(t, after, inprocess.InsertRow)
	values := map[string]string{"PG": strings.Replace(cfg.Postgres.URL, "/"+former, "/"+former+"_renamed", 1), "NATS": nats.BridgeURL()}
	permitted := func(text string) *config.Config { // the permissions contain the source name
		leastprivilege.Permit(t, testkit.ConfigText(t, text, values), nil, nats)
		return inprocess.Load(t, text, values)
	}
	renamed := permitted(text)
	hint := fmt.Sprintf("source: {name: %s}", former)
	if err := inprocess.Start(t, renamed).Wait(t, 20*time.Second); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), hint) {
		t.Fatalf("ended with %v, hint %q", err, exitcode.Hint(err))
	}
	if _, err := inprocess.CheckAccept(t, renamed); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), hint) {
		t.Errorf("accept ended with %v, hint %q", err, exitcode.Hint(err))
	}
	if n := inprocess.Messages(t, js, "OUTBOX"); n != 1 {
		t.Fatalf("the stream has %d messages", n)
	}

	b = inprocess.Start(t, permitted(text+hint+"\n"))
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 2 }, "the row of the renamed database is stored")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	if n := inprocess.Messages(t, js, "OUTBOX"); n != 2 {
		t.Errorf("the stream has %d messages for two rows", n)
	}
}
