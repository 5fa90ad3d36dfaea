package poller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// remotePartitions makes the outbox keep its rows in the table remote, which it reaches through postgres_fdw. Rows 1 and 2 get the same ctid.
const remotePartitions = `
	CREATE EXTENSION postgres_fdw;
	CREATE SERVER shard FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '%d', dbname '%s');
	CREATE USER MAPPING FOR PUBLIC SERVER shard OPTIONS (user 'postgres', password_required 'false');
	ALTER TABLE outbox RENAME TO model;
	CREATE TABLE outbox (LIKE model INCLUDING DEFAULTS) PARTITION BY RANGE (seq);
	CREATE TABLE remote (LIKE model) PARTITION BY RANGE (seq);
	CREATE TABLE remote_1 PARTITION OF remote FOR VALUES FROM (1) TO (2);
	CREATE TABLE remote_2 PARTITION OF remote DEFAULT;
	CREATE FOREIGN TABLE far PARTITION OF outbox DEFAULT SERVER shard OPTIONS (table_name 'remote')`

func TestNoRowIsMarkedWhileItSharesItsRemoteCtid(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.exec(fmt.Sprintf(remotePartitions, s.sql.Config().Port, s.sql.Config().Database))
	p := s.open(bySequence)
	outbox := p.tables[0]
	s.insert("a", 2000)
	s.drain(p, 10)
	s.insert("b", 1)

	var discarded []*parking.Row
	for _, entry := range p.parked.rows {
		entry.State = parking.Discarded
		discarded = append(discarded, entry)
	}
	finished, err := p.chores.requests.finishDiscarded(t.Context(), outbox, discarded, map[string]bool{})
	s.must(err)
	if left := s.pending(); finished || !slices.Equal(left, []string{"1", "2"}) {
		t.Fatalf("the discarded row counts as finished: %t; the pending rows are %v", finished, left)
	}

	isStopped := func() bool {
		outbox.clash.Store(&clash{rows: outbox.clash.Load().rows}) // its check is due
		s.must(p.chores.checkClashes(t.Context()))
		return outbox.clash.Load() != nil
	}
	if !isStopped() {
		t.Fatal("the outbox goes on although both rows are there")
	}

	s.exec("DELETE FROM remote_2")
	p.setbacks.lock(outbox.Table.Name, true, false)
	if !isStopped() {
		t.Fatal("the table is read although it is locked")
	}
	p.setbacks.end(outbox.Table.Name)
	if isStopped() {
		t.Error("the outbox stays stopped although one row is gone")
	}
}
