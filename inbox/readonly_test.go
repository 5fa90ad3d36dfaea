package inbox_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A session keeps the database's setting with which it began, so only a new connection can write again.
func TestReadOnlyConnectionsAreReplacedAndParkNothing(t *testing.T) {
	for _, kind := range []string{"pgx", "sql"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			e := newEnv(t, jetstream.StreamConfig{})
			admin := testkit.Connect(t, e.url)
			setReadOnly := func(value string) {
				if _, err := admin.Exec(t.Context(), "ALTER DATABASE "+admin.Config().Database+" SET default_transaction_read_only = "+value); err != nil {
					t.Fatal(err)
				}
			}
			setReadOnly("on")
			c := e.consumerOn(t, e.stores(t, new(atomic.Bool))[kind], inbox.Config{Attempts: 1})
			start(t, c)
			e.publish(t, message("a", 1), message("a", 2))
			testkit.Eventually(t, time.Minute, func() bool { return strings.Contains(c.Stats().Problem, "read-only") }, "the problem is named")
			setReadOnly("off")
			e.waitApplied(t, "a", 1, 2)
			if stats := c.Stats(); stats.Failures > 0 {
				t.Errorf("events have failed: %+v", stats)
			}
		})
	}
}
