package producers_test

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// The article about spatial events prints only queries of this table.
const features = `CREATE TABLE features (id bigint PRIMARY KEY, geom geometry(Geometry, 4326), version int NOT NULL, updated_at timestamptz);
	INSERT INTO features SELECT id, 'SRID=4326;POINT(13.405 52.525)', 1 FROM generate_series(1, 8) id`

// As in the articles, a transaction has one event of an aggregate.
const changes = `
	INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', id, 'OrderPlaced', jsonb_build_object('order_id', id) FROM generate_series(1, 8) id;
	WITH edited AS (UPDATE features SET version = version + 1, updated_at = now() RETURNING id, version)
	INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key) SELECT id, version, 'moved', '881f1d4891fffff' FROM edited;`

func TestTablesOfTheArticlesLoseNothingWhenBridgesAreKilled(t *testing.T) {
	testkit.Long(t)
	for _, kind := range []string{"wal", "poll"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			url := articlesDatabase(t)
			s := initialize(t, url, kind)
			s.env["TIDEGATE_STREAMS"] = `[{"name": "OUTBOX", "duplicate_window": "1s"}]`
			bridges := []*testkit.Process{s.run(), s.run()}
			end := write(t, url)
			s.killInTurnAndTogether(bridges)
			end()

			orders, moves := audit.Outbox(env.Source), audit.FeatureOutbox(env.Source)
			orders.OrderBy, moves.OrderBy, moves.CreatedAt = "created_at", "id", "created_at"
			if kind == "poll" {
				const marked = `SELECT bool_and(published_at IS NOT NULL) FROM (SELECT published_at FROM outbox UNION SELECT published_at FROM feature_outbox) o`
				testkit.Eventually(t, patience, func() bool { return testkit.Value[bool](t, url, marked) }, "every row is marked")
			}
			t.Log(testkit.AllStored(t, patience, url, s.nats, env.Stream, orders, moves))
			s.wantBody("outbox.order.7", `{"order_id": 7}`)
			s.wantBody("geo.features.moved.15.4.3.5.2.2.1.1.0", `"geometry":{"type":"Point","coordinates":[13.405,52.525]}`)
			s.command("verify", "--all")
		})
	}
}

func articlesDatabase(t *testing.T) (url string) {
	url = testkit.Postgres(t).Database(t)
	testkit.Exec(t, url, features)
	for _, file := range []string{"testdata/outbox.sql", "testdata/feature_outbox.sql"} {
		sql, err := os.ReadFile(file)
		must(t, err)
		testkit.Exec(t, url, string(sql))
	}
	return url
}

// write commits and rolls back changes until end is called.
func write(t *testing.T, url string) (end func()) {
	conn := testkit.Connect(t, url)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			if _, err := conn.Exec(context.Background(), "BEGIN;"+changes+"COMMIT; BEGIN;"+changes+"ROLLBACK"); err != nil {
				t.Errorf("the application's statement failed: %v", err)
				return
			}
		}
	})
	t.Cleanup(running.Wait)
	return func() { cancel(); running.Wait() }
}

// killInTurnAndTogether lets each bridge take over from the other. Then it kills both, for longer than the duplicate window.
func (s *system) killInTurnAndTogether(bridges []*testkit.Process) {
	const some = 200
	for range 2 {
		for i := range bridges {
			s.awaitStored(s.stored() + some)
			bridges[i].Kill(s.t)
			s.awaitStored(s.stored() + some)
			bridges[i] = s.run()
		}
		for _, b := range bridges {
			b.Kill(s.t)
		}
		testkit.AwaitForgottenIDs(s.t, s.js, env.Stream)
		for i := range bridges {
			bridges[i] = s.run()
		}
	}
}

func (s *system) wantBody(subject, part string) {
	s.t.Helper()
	m, err := s.stream().GetLastMsgForSubject(s.t.Context(), subject)
	must(s.t, err)
	if !strings.Contains(string(m.Data), part) {
		s.t.Errorf("%s has the body %s, want %s in it", subject, m.Data, part)
	}
}
