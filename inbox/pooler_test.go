package inbox_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestConsumerLeavesNothingInAPooledSession(t *testing.T) {
	for _, kind := range []string{"pgx", "sql"} {
		t.Run(kind, func(t *testing.T) {
			e := newEnv(t, jetstream.StreamConfig{})
			pooled := *e
			pooled.url = testkit.PgBouncer(t, e.url, "default_pool_size = 1") + "&default_query_exec_mode=exec"
			var broken atomic.Bool
			broken.Store(true)
			c := e.consumerOn(t, pooled.stores(t, &broken)[kind], inbox.Config{Attempts: 1})
			start(t, c)
			e.publish(t, message("a", 1), message("a", 2), message("a", 3))
			var parked []inbox.Parked
			testkit.Eventually(t, time.Minute, func() bool {
				parked, _ = c.Parked(t.Context())
				return len(parked) == 1
			}, "version 2 is parked")
			broken.Store(false)
			if _, err := c.Retry(t.Context(), parked[0].ID); err != nil {
				t.Fatal(err)
			}
			e.waitApplied(t, "a", 1, 2, 3)
			testkit.ProbePool(t, pooled.url, "")
		})
	}
}
