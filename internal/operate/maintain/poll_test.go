package maintain_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const pollingConfig = "source: {name: app, kind: poll}\nstreams: [{name: OUTBOX, max_age: 0}]\nretention: {keep: 1h, batch: 10}\n"

// newOutbox returns the URL of a database with an outbox.
func newOutbox(t *testing.T, o migrations.Options) string {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, o); err != nil {
		t.Fatal(err)
	}
	return url
}

func TestOnlyRowsMarkedAsPublishedAreDeletedWhenPolling(t *testing.T) {
	url := newOutbox(t, migrations.Options{Partition: migrations.Daily})
	testkit.Exec(t, url, `CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2020-01-02');
		CREATE TABLE outbox_older PARTITION OF outbox FOR VALUES FROM ('2019-01-01') TO ('2019-01-02');
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at)
			SELECT 'a', g, 'made', now() - '3 days'::interval, CASE WHEN g % 2 = 0 THEN now() END FROM generate_series(1, 100) g;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at) VALUES ('a', '1', 'made', '2020-01-01 12:00', NULL), ('a', '1', 'made', '2019-01-01 12:00', now())`)
	m := newMaintainer(t, pollingConfig, url)
	if r := run(t, m); r.Deleted != 50 || strings.Join(r.Dropped, " ") != "public.outbox_older" {
		t.Errorf("deleted %d rows of 50, and dropped %v", r.Deleted, r.Dropped)
	}
	if n := testkit.Value[int](t, url, "SELECT count(*)::int FROM outbox WHERE published_at IS NULL"); n != 51 {
		t.Errorf("%d unpublished rows are left of 51", n)
	}
}

func TestReasonForDeletingNothingIsReported(t *testing.T) {
	url := newOutbox(t, migrations.Options{})
	const row = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at) VALUES ('a', '1', 'made', now() - '3 days'::interval, now())"
	testkit.Exec(t, url, row)
	for text, reason := range map[string]string{
		strings.Replace(pollingConfig, "keep: 1h", "keep: 0", 1):              "retention.keep is 0",
		pollingConfig + "outboxes: [{table: public.outbox, rows: deleted}]\n": "the application deletes its rows",
		pollingConfig + "poll: {published: delete}\n":                         "the bridge deletes published rows itself",
	} {
		if r := run(t, newMaintainer(t, text, url)); r.Deleted != 0 || !strings.Contains(r.Kept, reason) {
			t.Errorf("deleted %d rows: %q", r.Deleted, r.Kept)
		}
	}

	// Without an index every page would read the whole table.
	testkit.Exec(t, url, "ALTER TABLE outbox DROP CONSTRAINT outbox_seq_key")
	m := newMaintainer(t, pollingConfig, url)
	_, err := m.Run(t.Context())
	if exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "CREATE INDEX") {
		t.Fatalf("without an index: %v", err)
	}
	testkit.Exec(t, url, exitcode.Hint(err))
	if r := run(t, m); r.Deleted != 1 {
		t.Error("no row is deleted with the proposed index")
	}
}
