package poller

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// openTenants returns the poller of public.outbox and of the outboxes t1, t2 and so on. It has made its first pass.
func (s *stepped) openTenants(n int) *lead {
	s.Helper()
	mapping := bySequence
	for i := 1; i <= n; i++ {
		s.exec(fmt.Sprintf("CREATE TABLE t%d (LIKE outbox INCLUDING ALL)", i))
		mapping += fmt.Sprintf("}, {table: public.t%d, stream: OUTBOX, %s", i, bySequence)
	}
	s.settings = "poll: {max_delay: 1m}" // results of searches do not expire
	r := s.resources(mapping)
	for _, o := range r.Source.Outboxes {
		o.Stream = r.Source.Outboxes[0].Stream
		s.exec("DO $do$ " + o.Spec().IndexBlock() + " $do$")
	}

	var streams Streams
	_, err := streams.Load(s.Context(), r)
	s.must(err)
	sql, err := r.Source.ConnectSQL(s.Context(), "poll")
	s.must(err)
	p := withChores(newSession(r, &streams, newPresence(&owner.Poller{})).newWorker(r, sql))
	s.Cleanup(p.close)
	found, err := readSurvey(s.Context(), sql, r.Source.Outboxes)
	s.must(err)
	s.must(p.chores.open(s.Context(), found))
	ids := p.chores.idsOnce(s.Context())
	s.must(p.beginPass(s.Context(), func(t *table) error { return p.chores.checkMapping(s.Context(), t, ids) }))
	s.fullPass(p)
	return p
}

// fullPass makes a pass in which the check of the locks is due, and that of the index is not.
func (s *stepped) fullPass(p *lead) {
	s.Helper()
	for _, t := range p.tables {
		t.lockSoon()
		t.indexAt = time.Now().Add(time.Hour)
		t.floor.reset()
		t.floor.lastFull = 0 // a busy machine may have made it look slow
	}
	_, err := p.pass(s.Context(), p.chores.askAhead, p.chores.pollInPass)
	s.must(err)
}

// transactions returns how many a poller has begun, with that of this call. Each round trip outside a transaction is one.
func (s *stepped) transactions(p *lead) (n int) {
	s.Helper()
	const query = "SELECT split_part(virtualtransaction, '/', 2)::int FROM pg_locks WHERE pid = pg_backend_pid() LIMIT 1"
	s.must(p.db.QueryRow(s.Context(), query).Scan(&n))
	return n
}

func TestOutboxesWithRowsAreSearchedAgainOnlyBehindAnotherInstance(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.openTenants(4)
	for i, outbox := range p.tables {
		s.exec(fmt.Sprintf("INSERT INTO %s (id, event_type, key) VALUES (%d, %[2]d, 'a')", outbox.Table.Name, i))
		outbox.floor.reset()
		outbox.floor.lastFull = 0 // a busy machine may have made it look slow
	}
	s.must(p.searchAhead(t.Context(), p.tables, p.chores.mayPoll))
	wantSearch := func(when string, outbox *table, partitions, statements int) {
		t.Helper()
		before := s.transactions(p)
		due, err := outbox.search(t.Context(), p.parked)
		if sent := s.transactions(p) - before - 1; err != nil || len(due) != partitions || min(sent, 1) != statements {
			t.Errorf("%s: found %v with %d statements: %v", when, due, sent, err)
		}
	}
	poll := func(outbox *table) {
		_, _, err := p.poll(t.Context(), outbox)
		s.must(err)
	}

	wantSearch("before any batch", p.tables[1], 1, 0)
	poll(p.tables[1])
	wantSearch("after a batch of this instance", p.tables[1], 0, 0)
	wantSearch("after a batch of another outbox", p.tables[2], 1, 0)
	s.exec("UPDATE t2 SET published_at = now(); UPDATE t3 SET published_at = now()")
	poll(p.tables[2])
	wantSearch("behind another instance", p.tables[3], 0, 1)
	wantSearch("where that has left a row", p.tables[4], 1, 1)
}

func TestIdleOutboxesShareTheirRoundTrips(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	const outboxes = groupSize + 5
	p := s.openTenants(outboxes - 1)
	before := s.transactions(p)
	s.fullPass(p)
	for _, outbox := range p.tables {
		outbox.floor.lastFull = 0
	}
	_, err := p.chores.countBacklog(t.Context())
	s.must(err)
	if n := s.transactions(p) - before; n >= outboxes {
		t.Errorf("the checks, searches and counts of %d outboxes took %d transactions", outboxes, n)
	}

	s.exec("INSERT INTO t2 (id, event_type, key) VALUES (1, 1, 'a'); INSERT INTO t3 (id, event_type, key) VALUES (2, 2, 'b')")
	s.exec("INSERT INTO t29 (id, event_type, key) VALUES (3, 3, 'c')")
	if backlog, err := p.chores.countBacklog(t.Context()); err != nil || backlog.Rows != 3 {
		t.Errorf("the backlog is %+v: %v", backlog, err)
	}
	s.fullPass(p)
	s.wantStored(map[string][]int{"a": {1}, "b": {2}, "c": {3}})
}

func TestOutboxesThatTravelTogetherFailAlone(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]string{
		"locked":                 "BEGIN; LOCK t1",
		"locked against writers": "BEGIN; LOCK t1 IN SHARE MODE",
		"dropped":                "DROP TABLE t1",
		"retyped":                "ALTER TABLE t1 ALTER payload TYPE varchar",
	} {
		for _, way := range []string{"direct", "pooled"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				t.Parallel()
				s := newStepped(t)
				if way == "pooled" {
					s.url = testkit.PgBouncer(t, s.url)
				}
				p := s.openTenants(2)
				s.insert("a", 1)
				s.exec("INSERT INTO t2 (id, event_type, key) VALUES (2, 2, 'b')")
				s.exec(fault)

				s.fullPass(p)
				s.wantStored(map[string][]int{"a": {1}, "b": {2}})
				for i, outbox := range p.tables {
					if b, has := p.setbacks.of(outbox); has != (i == 1) || has && b.locked != strings.Contains(fault, "LOCK") {
						t.Errorf("the setback of %s is %+v", outbox.Table.Name, b)
					}
				}
			})
		}
	}
}

func TestOutboxesThatTravelTogetherAreLockedOneByOne(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	p := s.openTenants(2)
	_, err := p.sendTogether(t.Context(), p.tables, func(batch *pgx.Batch, outbox *table) {
		const held = `SELECT count(*) FROM pg_locks JOIN pg_class c ON c.oid = relation
			WHERE pid = pg_backend_pid() AND relkind = 'r' AND relnamespace = 'public'::regnamespace AND mode = 'RowExclusiveLock'`
		batch.Queue(outbox.described.Lock())
		batch.Queue(held).QueryRow(func(row pgx.Row) error {
			var n int
			if err := row.Scan(&n); err != nil || n != 1 {
				t.Errorf("%d tables are locked with %s: %v", n, outbox.Table.Name, err)
			}
			return nil
		})
	})
	s.must(err)
}

// Only a search without the floor finds such a row, so its result must not be replaced by that of a search with it.
func TestARowWithoutAnOrderValueIsFoundBehindABusyOutbox(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.exec("ALTER TABLE outbox ALTER seq DROP NOT NULL")
	p := s.openTenants(1)
	s.exec("INSERT INTO outbox (id, key, event_type, seq) VALUES ('1', 'a', 'Placed', 1)")
	s.exec("INSERT INTO t1 (id, key, event_type, seq) VALUES ('2', 'b', 'Placed', NULL)")
	for _, table := range p.tables {
		table.floor.reset()
		table.floor.lastFull = 0 // a busy machine may have made it look slow
	}

	s.must(p.searchAhead(t.Context(), p.tables, p.chores.mayPoll))
	p.distrustAhead()
	second := p.tables[1]
	second.floor.until = time.Now().Add(time.Hour) // its turn comes while the floor applies
	if due, err := second.search(t.Context(), p.parked); len(due) != 1 || err != nil {
		t.Errorf("found the partitions %v and %v, want one", due, err)
	}
}
