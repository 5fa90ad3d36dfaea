package chaos_test

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// dueSetup gives each aggregate a delay of its own, so that its events are due in the order of the ledger. One in five has NULL, and one
// in five is written for tomorrow and brought forward. The rows for next month are not in the ledger, so their messages would be invented.
const dueSetup = `
ALTER TABLE outbox ADD due_at timestamptz;
INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at, due_at)
	SELECT 'order', 'poison' || n % 1000, 'later', '{}', now() - interval '30 days', now() + interval '30 days' FROM generate_series(1, 5000) n;
` + setup + `
TRUNCATE ledger;
CREATE TABLE dues (id text, due_at timestamptz);
CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	NEW.due_at := clock_timestamp() + (ARRAY[NULL, '0', '3s', '8s', '24h 2s']::interval[])[1 + (hashtext(NEW.aggregate_id) & 65535) % 5];
	RETURN NEW;
END $$;
CREATE TRIGGER delay BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION delay();
CREATE FUNCTION record_due() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO dues VALUES (NEW.id, NEW.due_at); RETURN NULL; END';
CREATE TRIGGER record_due AFTER INSERT OR UPDATE OF due_at ON outbox FOR EACH ROW EXECUTE FUNCTION record_due();`

// dueLeft is the rows that have yet to be published. Published ones stay, because maintain counts their age from the due time.
const dueLeft = "outbox WHERE published_at IS NULL AND event_type <> 'later'"

// bringForward moves the rows of tomorrow to today, until the test ends.
func (s *system) bringForward() {
	pool := s.pool()
	s.every(time.Second, func(ctx context.Context) {
		pool.Exec(ctx, "UPDATE outbox SET due_at = due_at - interval '24h' WHERE due_at BETWEEN now() + interval '12h' AND now() + interval '48h'")
	})
}

// checkDue checks that no message was stored before its row was due, and that the rows for next month are as they were written.
func (s *system) checkDue() {
	stream, err := s.JS.Stream(s.t.Context(), env.Stream)
	s.check(err)
	var (
		ids    []string
		stored []time.Time
	)
	for seq := uint64(1); seq <= stream.CachedInfo().State.LastSeq; seq++ {
		var m *jetstream.RawStreamMsg
		testkit.Eventually(s.t, patience, func() bool { m, err = stream.GetMsg(s.t.Context(), seq); return err == nil }, "message %d is read", seq)
		ids, stored = append(ids, m.Header.Get(event.HeaderID)), append(stored, m.Time)
	}
	n := testkit.Value[[]int64](s.t, s.URL, `SELECT ARRAY[count(*) FILTER (WHERE stored < due), count(due), count(*) FILTER (WHERE moved),
		(SELECT count(*) FROM outbox WHERE event_type = 'later' AND published_at IS NULL)]
		FROM unnest($1::text[], $2::timestamptz[]) AS m(id, stored)
		JOIN (SELECT id, min(due_at) AS due, count(*) > 1 AS moved FROM dues GROUP BY id) AS d USING (id)`, ids, stored)
	s.t.Logf("%d of %d messages had a due time, %d were brought forward, %d were early", n[1], len(ids), n[2], n[0])
	if n[0] > 0 || n[2] == 0 || n[3] != 5000 {
		s.t.Errorf("%d messages were early, %d were brought forward, and %d of 5000 rows still wait for next month", n[0], n[2], n[3])
	}
}
