package bucket

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// Otherwise a request for large or slow rows would fill the memory, or be repeated forever and keep checkpoints from advancing.
func TestRequestedRowsAreReadInPortions(t *testing.T) {
	t.Parallel()
	url, keys := testkit.SharedPostgres(t).PlainDatabase(t), []string{"00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002"}
	testkit.Exec(t, url, `CREATE TABLE notes (id uuid PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
		created_at timestamptz DEFAULT now())`)
	testkit.Exec(t, url, `INSERT INTO notes SELECT k::uuid, 'note', k, 'NoteWritten', to_jsonb(repeat('x', 9 << 20)) FROM unnest($1::text[]) k`, keys)
	cfg, _, err := config.Load(config.Options{Environ: []string{}, File: testkit.ConfigFile(t, `
source: {name: app}
postgres: {url: "{{.PG}}"}
slot: {name: unused}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX}]
outboxes: [{table: public.notes}]
`, map[string]string{"PG": url, "NATS": testkit.NATS(t).URL()})})
	if err != nil {
		t.Fatal(err)
	}
	src, err := source.New(cfg, discard)
	if err != nil {
		t.Fatal(err)
	}
	b, request := instance.NewResources(src), &parking.Request{Table: "public.notes"}
	b.Conn, err = src.DialNATS(t.Context(), publish.Hooks{}) // its max_payload limits what is read of a row
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	reader := NewReader(b)
	defer reader.SQL.Close(t.Context())
	rows, refused, err := reader.ReadRequested(t.Context(), request, keys)
	if err != nil || len(rows) != 1 || rows[0] == nil {
		t.Errorf("%d rows, refused %q, error %v; want only the first, which has 9 MiB", len(rows), refused, err)
	}

	locked := testkit.Connect(t, url)
	if _, err := locked.Exec(t.Context(), "BEGIN; LOCK TABLE notes"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	rows, refused, err = reader.ReadRequested(ctx, request, keys)
	if err != nil || len(rows) != 1 || rows[0] != nil || !strings.Contains(refused[0], "took longer") {
		t.Errorf("%d rows, refused %q, error %v; want the first row refused", len(rows), refused, err)
	}
}
