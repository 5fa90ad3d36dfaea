package examples_test

import (
	"encoding/json"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// checkCounts compares tidegate consumers with the tables of the shop, while a consumer of its four partitions runs, fails, and has stopped.
func checkCounts(t *testing.T, url string, server *testkit.NATSServer, consumer *testkit.Process) {
	t.Helper()
	config := testkit.ConfigText(t, partitionsConfig, map[string]string{"PG": url, "NATS": server.URL()})
	want := func(state string, failing int) {
		t.Helper()
		testkit.Eventually(t, workTimeout, func() bool {
			_, out := testkit.PlainBinary(t).Run(t, workTimeout, testkit.Call{Args: []string{"consumers", "--json"}, Config: config})
			var report struct {
				Consumers []struct{ Behind, Failing int }
			}
			if err := json.Unmarshal([]byte(out), &report); err != nil {
				t.Fatal(out)
			}
			behind, failed := 0, 0
			for _, c := range report.Consumers {
				behind, failed = behind+c.Behind, failed+c.Failing
			}
			unapplied := testkit.Value[int](t, url, "SELECT (SELECT count(*) FROM outbox) - (SELECT count(*) FROM shop.processed)")
			return len(report.Consumers) == 4 && behind == unapplied && failed == failing
		}, "the numbers of a consumer that %s are those of its tables", state)
	}
	want("runs", 0)
	testkit.Exec(t, url, "SELECT tidegate.emit('shop_order', '9999', 'OrderPaid', '{}') FROM generate_series(1, 3)") // it has no parcel
	want("fails", 1)
	consumer.Kill(t)
	testkit.Exec(t, url, "SELECT tidegate.emit('shop_order', n::text, 'OrderSeen', '{}') FROM generate_series(1, 92) n")
	want("has stopped", 1)
}
