package poller_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The workers share one description, and the records of all outboxes are read together.
func TestARestartAsksTheSameForEachOutbox(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const tenants = 12
	e := newPollEnv(t)
	// During a slow start, the service examines the outboxes too, once in each interval.
	config := strings.Replace(e.withTenants(tenants), "interval: 1s", "interval: 1h", 1)
	first := e.start(config)
	first.awaitReady()
	noError(t, first.stop())

	var examined, idReads atomic.Int64
	postgres, toPostgres := testkit.ProxyURL(t, e.role.URL)
	postgres.BeforeSending(func(data []byte) { examined.Add(int64(bytes.Count(data, []byte("row_security_active(c.oid)")))) })
	nats, toNATS := testkit.ProxyURL(t, e.NATS.BridgeURL())
	nats.BeforeSending(func(data []byte) { idReads.Add(int64(bytes.Count(data, []byte(parking.IDsKeys("app"))))) })
	e.insertInto("outbox", 1)
	e.start(strings.NewReplacer("{{.PG}}", toPostgres, "{{.NATS}}", toNATS).Replace(config)).awaitReady()
	e.WantEvents("outbox", "1")

	const outboxes = tenants + 1
	if n := examined.Load(); n < outboxes || n >= 3*outboxes { // after a slow start, the check of the indexes is due again
		t.Errorf("%d outboxes were examined %d times", outboxes, n)
	}
	if n := idReads.Load(); n < outboxes || n > 6*outboxes {
		t.Errorf("the id records of %d outboxes were read with %d requests", outboxes, n)
	}
}

func TestTheFirstBatchOfARestartWritesItsRecordAtTheFirstTry(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	e.hasPublished(pollConfig)
	var writes atomic.Int64
	nats, url := testkit.ProxyURL(t, e.NATS.BridgeURL())
	nats.BeforeSending(func(data []byte) { writes.Add(int64(bytes.Count(data, []byte(`"former":`)))) })
	e.start(strings.Replace(pollConfig, "{{.NATS}}", url, 1))
	e.WantEvents("outbox", "1 2")
	if n := writes.Load(); n != 1 {
		t.Errorf("the batch record was written %d times", n)
	}
}
