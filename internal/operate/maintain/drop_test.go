package maintain_test

import (
	"bytes"
	"sync"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// A row that is written after its partition was examined would be dropped unpublished.
func TestNoRowEntersAPartitionBetweenItsProofAndItsDrop(t *testing.T) {
	t.Parallel()
	url := newOutbox(t, migrations.Options{Partition: migrations.Daily})
	testkit.Exec(t, url, `CREATE TABLE of_2019 PARTITION OF outbox FOR VALUES FROM ('2019-01-01') TO ('2020-01-01');
		CREATE TABLE of_2020 PARTITION OF outbox FOR VALUES FROM ('2020-01-01') TO ('2021-01-01')`)
	writer := testkit.Connect(t, url)

	var mu sync.Mutex
	tried := map[string]bool{}
	proxy, through := testkit.ProxyURL(t, url)
	proxy.BeforeSending(func(data []byte) {
		mu.Lock()
		defer mu.Unlock()
		for _, statement := range []string{"AS counted", "DETACH PARTITION"} {
			if tried[statement] || !bytes.Contains(data, []byte(statement)) {
				continue
			}
			tried[statement] = true
			for _, day := range []string{"2019-06-01", "2020-06-01"} {
				_, err := writer.Exec(t.Context(), `SET lock_timeout = '1ms';
					INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('a', '1', 'made', '`+day+"')")
				if !pgsession.IsLockTimeout(err) {
					t.Errorf("before %q, a row of %s does not wait: %v", statement, day, err)
				}
			}
		}
	})

	r := run(t, newMaintainer(t, pollingConfig, through))
	mu.Lock()
	defer mu.Unlock()
	if len(r.Dropped) != 2 || len(tried) != 2 {
		t.Errorf("dropped %v, and tried to write before %v", r.Dropped, tried)
	}
}
