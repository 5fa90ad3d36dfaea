package parker_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// fullParkingEnv is a source whose bucket is too small for all rows, with a bridge whose status can be read.
type fullParkingEnv struct {
	*inprocess.Parking
	relay *service.Service
	end   func(t *testing.T)
}

func newFullParkingEnv(t *testing.T, config string, before func(e *inprocess.Parking)) *fullParkingEnv {
	t.Helper()
	e := &fullParkingEnv{Parking: inprocess.NewParking(t, testkit.SharedPostgres(t))}
	before(e.Parking)
	e.Config = inprocess.LeastPrivilegeConfig(t, testkit.SharedPostgres(t), e.URL, e.NATS, config+"slot: {snapshot: publish, name: "+e.Slot+"}\n")
	var err error
	if e.relay, err = service.New(e.Config, slog.New(slog.NewTextHandler(t.Output(), nil))); err != nil {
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
	testkit.Heavy(t)
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.FeatureConfig+"park: {max_rows: 2}\npublish: {max_in_flight_bytes: 1MiB, max_row: 1MiB}\n", func(*inprocess.Parking) {})
	testkit.Eventually(t, 20*time.Second, func() bool { return e.relay.Status().Bridge.Role == string(health.RoleActive) }, "it is streaming")
	e.Insert("a", 1, 2000)
	e.Insert("b", 2, 2000)
	e.WantStates("parked 1, parked 2")
	e.Insert("b", 3, 10) // cannot be parked, and the rows after it fill the memory
	testkit.Exec(t, e.URL, `INSERT INTO features (id, geom) SELECT i, 'SRID=4326;POINT(13.405 52.525)' FROM generate_series(1, 5000) i;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT i, 1, 'moved' FROM generate_series(1, 5000) i`)
	e.waitUntilFull(t)
	if refused := e.RequestAndWait(parking.Retry, "1"); !strings.Contains(refused, "the limit is 1000") {
		t.Errorf("refused: %v", refused)
	}
	e.RequestAndWait(parking.Discard, "1")
	e.WantStates("discarded 1, parked 2, waiting 3")
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, e.JS, "GEO") == 5000 && e.problem() == nil }, "it continues")
}

// A first start reads the tables from the beginning, so the bucket may be full before the slot's first row.
func TestFullParkingBucketCanBeFreedDuringTheInitialCopy(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, inprocess.Config+"park: {max_rows: 2}\n", func(e *inprocess.Parking) {
		for n := range 4 {
			e.Insert("a", n, 2000)
		}
		e.Insert("b", 9, 10)
	})
	e.WantStates("parked 0, parked 1")
	e.waitUntilFull(t)
	e.RequestAndWait(parking.Discard, "0")
	e.WantStates("discarded 0, parked 1, parked 2")
	e.RequestAndWait(parking.Retry, "1")
	e.RequestAndWait(parking.Discard, "1")
	e.WantStates("discarded 0, discarded 1, parked 2, parked 3")
	e.WantEvents("b", "9")
	e.Insert("b", 10, 10)
	e.WantEvents("b", "9 10")
}
