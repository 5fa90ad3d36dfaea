package poller_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestBackdatedRowsHaveWaitedOnlySinceTheEarlierOnesWerePending(t *testing.T) {
	const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		SELECT 'order', n, 'e', '{}', now() - interval '2 hours' FROM generate_series(1, 2) n`
	for name, config := range map[string]string{
		"created_at": pollConfig,
		"due":        strings.Replace(pollConfig, "kind: event", "kind: event, due: due_at", 1),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newPollEnv(t)
			testkit.Exec(t, e.URL, "ALTER TABLE outbox ADD due_at timestamptz DEFAULT now() - interval '2 hours'")
			src, err := source.New(e.load(config), slog.New(slog.DiscardHandler))
			noError(t, err)
			counter, sql := new(polled.Counter), testkit.Connect(t, e.role.URL)

			for _, step := range []struct {
				statement string
				keepsUp   bool
			}{
				{insert, false},
				{"DELETE FROM outbox WHERE aggregate_id = '1'; UPDATE outbox SET payload = '1'; " + insert, false},
				{"UPDATE outbox SET published_at = now(); " + insert, true},
			} {
				testkit.Exec(t, e.URL, step.statement)
				got, unread, err := counter.CountSource(t.Context(), sql, src)
				noError(t, unread)
				noError(t, err)
				if keepsUp := got.LongestWait() < 3600; got.Age < 7200 || keepsUp != step.keepsUp {
					t.Errorf("after %s: %+v", step.statement, got)
				}
			}
		})
	}
}
