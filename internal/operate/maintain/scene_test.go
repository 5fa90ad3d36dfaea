package maintain_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// retainOneHour lets maintain delete rows older than an hour. The stream has no max_age, which would require a longer retention.
const retainOneHour = env.Config + "retention: {keep: 1h, batch: 100}\n"

// recordRows copies every inserted row to the table committed, which keeps it when it is deleted from the outbox. The view deleted has
// the rows that are no longer in the outbox.
const recordRows = `
CREATE TABLE committed (seq bigserial PRIMARY KEY, id uuid, aggregate_type text, aggregate_id text);
CREATE VIEW deleted AS SELECT * FROM committed c WHERE NOT EXISTS (SELECT FROM outbox o WHERE o.id = c.id);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO committed (id, aggregate_type, aggregate_id) VALUES (NEW.id, NEW.aggregate_type, NEW.aggregate_id);
	RETURN NULL; END $$;
CREATE TRIGGER record AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION record();`

// auditTable returns how to read the rows of an outbox from the table committed or the view deleted.
func auditTable(name string) audit.Table {
	table := audit.Outbox(env.Source)
	table.From = "public." + name
	return table
}

// newScene starts servers, and creates an outbox that records its rows.
func newScene(t *testing.T, o env.Options) *env.System {
	t.Helper()
	if o.Config == "" {
		o.Config = retainOneHour
	}
	o.Config = strings.Replace(o.Config, "duplicate_window: 2s", "duplicate_window: 2s, max_age: 0", 1)
	o.Setup, o.Table = recordRows+o.Setup, auditTable("committed")
	return env.New(t, o)
}

// maintainer returns a maintainer that uses the maintenance role that tidegate init prints.
func maintainer(t *testing.T, s *env.System) *maintain.Maintainer {
	t.Helper()
	return newMaintainer(t, s.Config, roleURL(s))
}

// newMaintainer returns a maintainer for a configuration. One that names no NATS server gets its own, with the records of a poller.
func newMaintainer(t *testing.T, text, url string) *maintain.Maintainer {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	environ := []string{"TIDEGATE_POSTGRES_URL=" + url}
	isAlone := !strings.Contains(text, "nats:")
	if isAlone {
		environ = append(environ, "TIDEGATE_NATS_URL="+testkit.NATS(t).URL())
	}
	cfg, _, err := config.Load(config.Options{File: file, Environ: environ})
	if err != nil {
		t.Fatal(err)
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if isAlone {
		env.RecordPolled(t, cfg)
	}
	return &maintain.Maintainer{Source: src, Timeout: testkit.Patience(30 * time.Second)}
}

// roleURL returns the database's URL with the role of tidegate maintain.
func roleURL(s *env.System) string {
	return strings.Replace(s.Role.URL, s.Role.Name, s.Role.Name+"_maintain", 1)
}

// run runs the maintainer, and returns the result of the only outbox.
func run(t *testing.T, m *maintain.Maintainer) *maintain.Result {
	t.Helper()
	results, err := m.Run(t.Context())
	if err != nil || len(results) != 1 {
		t.Fatalf("maintain: %d outboxes, %v", len(results), err)
	}
	return results[0]
}

// insertOld inserts events that were created three days ago.
const insertOld = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at) SELECT 'old', g % 50, 'made', '{}', now() - '3 days'::interval FROM generate_series(1, $1) g"

// wantDeletedRowsStored fails the test if a row was deleted whose message is not in the stream.
func wantDeletedRowsStored(t *testing.T, s *env.System) {
	t.Helper()
	if r := testkit.Compare(t, s.URL, s.NATS, env.Stream, auditTable("deleted")); r.Missing > 0 {
		t.Fatalf("of %d deleted rows %d were not published: %v", r.Committed, r.Missing, r)
	}
}

// writers inserts events until stop is called. stop returns the number of events, the longest time that one took, and the errors.
func writers(t *testing.T, url string) (stop func() (events int, slowest time.Duration, failed []error)) {
	t.Helper()
	type outcome struct {
		events  int
		slowest time.Duration
		failed  []error
	}
	const count = 3
	ctx, cancel := context.WithCancel(t.Context())
	outcomes := make(chan outcome, count)
	for i := range count {
		conn := testkit.Connect(t, url)
		go func() {
			var o outcome
			tick := time.NewTicker(time.Second / time.Duration(testkit.Repeats(40, 200)))
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					outcomes <- o
					return
				case <-tick.C:
				}
				began := time.Now()
				err := pgx.BeginFunc(context.WithoutCancel(ctx), conn, func(tx pgx.Tx) error {
					_, err := tx.Exec(context.WithoutCancel(ctx), "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('writer', $1::int, 'made', '{}')", i)
					return err
				})
				if err != nil {
					o.failed = append(o.failed, err)
				}
				o.events, o.slowest = o.events+1, max(o.slowest, time.Since(began))
			}
		}()
	}
	return func() (events int, slowest time.Duration, failed []error) {
		cancel()
		for range count {
			o := <-outcomes
			events, slowest, failed = events+o.events, max(slowest, o.slowest), append(failed, o.failed...)
		}
		return events, slowest, failed
	}
}

// rowCount returns how many rows the outbox has.
func rowCount(t *testing.T, s *env.System) int {
	t.Helper()
	return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM outbox")
}
