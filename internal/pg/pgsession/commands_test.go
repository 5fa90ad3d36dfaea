package pgsession_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const pooledConfig = `
source: {name: app, kind: %s}
postgres: {url: "%s", replication_url: "%s"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
retention: {keep: 200h}
nats: {url: "%s"}
`

func TestCommandsWorkThroughAPooler(t *testing.T) {
	testkit.Long(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			certs := testkit.NewCerts(t, "app")
			pg, nats, program := testkit.Postgres(t, testkit.HostedPG(certs)), testkit.NATS(t), testkit.Binary(t)
			admin := pg.PlainDatabase(t)
			owner := pg.Owner(t, admin)
			testkit.Exec(t, owner, `ALTER ROLE CURRENT_USER SET default_transaction_isolation = serializable;
				ALTER ROLE CURRENT_USER SET default_transaction_read_only = on; ALTER ROLE CURRENT_USER SET DateStyle = German`)
			pooled := pg.HostedPooler(t, certs, owner, "default_pool_size = 2", "query_wait_timeout = 3")
			testkit.ProbePool(t, pooled, "")
			config := fmt.Sprintf(pooledConfig, kind, pooled, owner, nats.URL())
			run := func(config, command string) {
				if code, output := program.Run(t, 2*time.Minute, testkit.Call{Args: strings.Fields(command), Config: config}); code != 0 {
					t.Errorf("%s: exit code %d\n%s", command, code, output)
				}
			}
			publish := func() {
				testkit.Exec(t, admin, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
					SELECT 'order', n % 5, 'e', '{}' FROM generate_series(1, 100) n`)
				testkit.AllStored(t, time.Minute, admin, nats, "OUTBOX", audit.Outbox("app"))
			}
			run(config, "migrate up --partition daily")
			run("", "init -o - --url "+pooled)
			testkit.Exec(t, admin, strings.Replace(outboxsql.PollingIndex("public.outbox", event.Field{Column: "aggregate_id"}, "seq", true), "CONCURRENTLY ", "", 1))
			bridge := program.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
			bridge.WaitReady(t, time.Minute)
			publish()
			if kind == "wal" {
				run(config, "monitor --once")
			}
			for _, command := range []string{"migrate status", "status", "verify", "maintain", "doctor"} {
				run(config, command)
			}

			first, second := testkit.Connect(t, pooled), testkit.Connect(t, pooled)
			exec(t, first, "BEGIN")
			exec(t, second, "BEGIN")
			bridge.WaitLog(t, time.Minute, "query_wait_timeout")
			exec(t, first, "COMMIT")
			exec(t, second, "COMMIT")
			publish()
			pg.Restart(t, testkit.Immediate)
			publish()
		})
	}
}
