package inprocess

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// Config publishes public.outbox with the default settings. It is a template with .PG and .NATS.
const Config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX}]
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
log: {level: debug}
`

// FeatureConfig also publishes public.feature_outbox.
const FeatureConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}, {name: GEO, duplicate_window: 2s}]
outboxes:
  - {table: public.outbox, kind: event, stream: OUTBOX}
  - {table: public.feature_outbox, kind: feature, stream: GEO, subject: "geo.{collection}.{event_type}.{h3}", feature: {table: public.features, id: id, version: version, geometry: geom}, tiles: {zooms: [14]}}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
`

// OutboxTable creates public.outbox without the migrations.
const OutboxTable = `CREATE TABLE outbox (
	id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigint GENERATED ALWAYS AS IDENTITY (CACHE 1),
	aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb,
	created_at timestamptz NOT NULL DEFAULT now())`

// Load loads a configuration as the program does, for a bridge in the test's process.
func Load(t *testing.T, text string, values any) *config.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(testkit.ConfigText(t, text, values)), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	cfg.IgnoresStalls = true
	return cfg
}

// LeastPrivilegeNATS starts a server that has a user with the permissions of `tidegate init`, for Config and configurations that
// extend it.
func LeastPrivilegeNATS(t *testing.T) *testkit.NATSServer {
	t.Helper()
	return testkit.NATS(t, leastprivilege.NATS(t, Config))
}

// LeastPrivilegeConfig loads a configuration for a bridge that has only the permissions of `tidegate init` on both servers. The tables
// must exist; the grants create the publication. expect holds words from the log lines of refusals that the test causes. Any other
// refusal fails the test.
func LeastPrivilegeConfig(t *testing.T, pg *testkit.PG, url string, nats *testkit.NATSServer, text string, expect ...string) *config.Config {
	t.Helper()
	g := leastprivilege.New(t, pg, url)
	g.Expect(expect...)
	g.Watch(t, nats)
	values := map[string]string{"PG": g.URL, "NATS": nats.BridgeURL()}
	filled := testkit.ConfigText(t, text, values)
	g.Grant(t, filled, nil)
	leastprivilege.Permit(t, filled, nil, nats)
	return Load(t, text, values)
}
