package relay_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// fullParkingEnv is a parkingEnv whose bucket is too small for all rows, with a bridge whose status can be read.
type fullParkingEnv struct {
	*parkingEnv
	relay *relay.Relay
	end   func(t *testing.T)
}

func newFullParkingEnv(t *testing.T, config string, before func(e *parkingEnv)) *fullParkingEnv {
	t.Helper()
	e := &fullParkingEnv{parkingEnv: newParkingEnv(t, "{}")}
	before(e.parkingEnv)
	e.cfg = leastPrivilegeConfig(t, testkit.SharedPostgres(t), e.url, e.nats, config+"slot: {snapshot: publish, name: "+e.slot+"}\n")
	var err error
	if e.relay, err = relay.New(e.cfg, slog.New(slog.NewTextHandler(t.Output(), nil))); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- e.relay.Run(ctx) }()
	e.end = func(t *testing.T) {
		t.Helper()
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
		done <- nil
	}
	t.Cleanup(func() { e.end(t) })
	return e
}

// problem returns the problem that the bridge reports about parking, or nil.
func (e *fullParkingEnv) problem() *health.Problem {
	for _, p := range e.relay.Status().Bridge.Problems {
		if p.What == "parking" {
			return &p
		}
	}
	return nil
}

func (e *fullParkingEnv) waitUntilFull(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool {
		p := e.problem()
		return p != nil && time.Since(p.Since) > 2*time.Second && strings.Contains(p.Why, "park.max_rows") && strings.Contains(p.Why, "tidegate parked")
	}, "the status reports that no more rows can be parked")
}

func TestFullParkingBucketIsReportedAndFreedByDiscard(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, featureConfig+"park: {max_rows: 2}\npublish: {max_in_flight_bytes: 1MiB, max_row: 1MiB}\n", func(*parkingEnv) {})
	testkit.Eventually(t, 20*time.Second, func() bool { return e.relay.Status().Bridge.Role == string(health.RoleActive) }, "it is streaming")
	e.insert(t, "a", 1, 2000)
	e.insert(t, "b", 2, 2000)
	e.wantStates(t, "parked 1, parked 2")
	e.insert(t, "b", 3, 10) // cannot be parked, and the rows after it fill the memory
	testkit.Exec(t, e.url, `INSERT INTO features (id, geom) SELECT i, 'SRID=4326;POINT(13.405 52.525)' FROM generate_series(1, 5000) i;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT i, 1, 'moved' FROM generate_series(1, 5000) i`)
	e.waitUntilFull(t)
	if refused := e.requestAndWait(t, parking.Retry, "1"); !strings.Contains(refused["1"], "the limit is 1000") {
		t.Errorf("refused: %v", refused)
	}
	e.requestAndWait(t, parking.Discard, "1")
	e.wantStates(t, "discarded 1, parked 2, waiting 3")
	testkit.Eventually(t, 30*time.Second, func() bool { return messages(t, e.js, "GEO") == 5000 && e.problem() == nil }, "it continues")
}

// A first start reads the tables from the beginning, so the bucket may be full before the slot's first row.
func TestFullParkingBucketCanBeFreedDuringTheInitialCopy(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, baseConfig+"park: {max_rows: 2}\n", func(e *parkingEnv) {
		for n := range 4 {
			e.insert(t, "a", n, 2000)
		}
		e.insert(t, "b", 9, 10)
	})
	e.wantStates(t, "parked 0, parked 1")
	e.waitUntilFull(t)
	e.requestAndWait(t, parking.Discard, "0")
	e.wantStates(t, "discarded 0, parked 1, parked 2")
	e.requestAndWait(t, parking.Retry, "1")
	e.requestAndWait(t, parking.Discard, "1")
	e.wantStates(t, "discarded 0, discarded 1, parked 2, parked 3")
	e.wantEvents(t, "b", " 9")
	e.insert(t, "b", 10, 10)
	e.wantEvents(t, "b", " 9 10")
}
