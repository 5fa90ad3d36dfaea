package keys_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// The zone is 14 hours ahead of UTC, which is the zone of the server.
const jobsConfig = `
streams: [{name: JOBS}]
outboxes:
- table: public.jobs
  subject: "job.{event_type}"
  only: {queue: mail}
  published: {column: state, pending: [NEW, RETRY], done: SENT, at: sent}
  time_zone: Pacific/Kiritimati
{{if .Published}}
  due: due
  order_by: [due, rank]
source: {name: shop, kind: poll}
poll: {published: {{.Published}}}
{{else}}
  order_by: rank
source: {name: shop}
slot: {name: {{.Slot}}, snapshot: publish}
{{end}}`

// All jobs are of one aggregate, and their ranks differ from the order of their ids. They were due an hour ago, except "later".
const jobs = `
CREATE TABLE jobs (id bigserial PRIMARY KEY, event_type text, rank bigserial UNIQUE, queue text, state text, payload text,
	due timestamp DEFAULT timezone('Pacific/Kiritimati', now()) - interval '1 hour', sent timestamp);
CREATE INDEX ON jobs (due, rank);
INSERT INTO jobs (event_type, rank, queue, state) VALUES ('e', 8, 'mail', 'NEW'), ('d', 7, 'mail', 'NEW'), ('c', 6, 'mail', 'NEW'),
	('b', 5, 'mail', 'RETRY'), ('a', 4, 'mail', 'NEW'), ('foreign', 3, 'print', 'NEW'), ('held', 2, 'mail', 'HELD'), ('later', 1, 'mail', 'NEW');
UPDATE jobs SET due = due + interval '2 hours' WHERE event_type = 'later'`

func jobsScene(t *testing.T, published string) (*scene, *inprocess.Bridge) {
	t.Helper()
	s := newScene(t, testkit.SharedPostgres(t).PlainDatabase(t), jobs)
	bridge := inprocess.Start(t, s.config(jobsConfig, map[string]any{"Published": published}))
	s.await(bridge, "JOBS", "job.e")
	return s, bridge
}

func TestKeysSelectAndOrderTheRowsOfTheInitialCopy(t *testing.T) {
	t.Parallel()
	s, bridge := jobsScene(t, "")
	s.wantSubjects("JOBS", "job.later job.a job.b job.c job.d job.e")
	s.stop(bridge)
}

func TestKeysSelectOrderAndMarkPolledRows(t *testing.T) {
	t.Parallel()
	s, bridge := jobsScene(t, "mark")
	s.wantSubjects("JOBS", "job.a job.b job.c job.d job.e")
	s.awaitFinished(bridge)

	s.wantValues("SELECT state FROM jobs ORDER BY rank", "NEW HELD NEW SENT SENT SENT SENT SENT")
	s.wantValues("SELECT event_type FROM jobs WHERE sent BETWEEN due AND due + interval '2 hours' ORDER BY rank", "a b c d e")
}

func TestKeysSelectOrderAndDeletePolledRows(t *testing.T) {
	t.Parallel()
	s, bridge := jobsScene(t, "delete")
	s.wantSubjects("JOBS", "job.a job.b job.c job.d job.e")
	s.awaitFinished(bridge)

	s.wantValues("SELECT event_type FROM jobs ORDER BY rank", "later held foreign")
}

// Each worker adapts the size of its batches, so there are enough rows for several batches of each.
func TestNoBatchHasMoreRowsThanConfigured(t *testing.T) {
	t.Parallel()
	s := plainScene(t, "INSERT INTO outbox (aggregate_id) SELECT 'a' FROM generate_series(1, 24)")
	bridge := s.start("source: {name: shop, kind: poll}\npoll: {batch: 2}\nstreams: [{name: EVENTS}]" + outbox)
	bridge.Eventually(t, timeout, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT count(*) = 0 FROM outbox WHERE published_at IS NULL")
	}, "every row is marked")
	s.stop(bridge)

	// A batch is one transaction, so its rows have the same xmin.
	s.wantValues("SELECT max(n)::text FROM (SELECT count(*) AS n FROM outbox GROUP BY xmin::text) AS batches", "2")
}

// awaitFinished waits until the last job is marked or deleted, and stops the bridge.
func (s *scene) awaitFinished(bridge *inprocess.Bridge) {
	s.Helper()
	bridge.Eventually(s.T, timeout, func() bool {
		return testkit.Value[bool](s, s.url, "SELECT count(*) = 0 FROM jobs WHERE event_type = 'e' AND state = 'NEW'")
	}, "the last job is finished")
	s.stop(bridge)
}
