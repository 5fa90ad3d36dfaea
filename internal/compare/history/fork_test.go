package history

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The slot holds four transactions. A checkpoint that is older than one which it covers is of a lost history.
func TestAForkBeginsAfterTheLastTransactionThatIsOlderThanTheCheckpoint(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).PlainDatabase(t))
	exec := func(sql string) {
		_, err := conn.Exec(t.Context(), sql)
		must(t, err)
	}
	exec(`SET synchronous_commit = on; CREATE TABLE outbox (id int); CREATE TABLE piers (id int);
		CREATE PUBLICATION outboxes FOR TABLE outbox; CREATE PUBLICATION tables FOR TABLE piers`)
	exec("SELECT pg_create_logical_replication_slot('fork', 'pgoutput', true)")

	var ends [5]decoder.LSN // before each transaction, and after the last
	var times [5]time.Time
	for i, table := range []string{"", "outbox", "piers", "outbox", "outbox"} {
		if table != "" {
			exec("INSERT INTO " + table + " VALUES (1)")
		}
		var end uint64
		must(t, conn.QueryRow(t.Context(), "SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint, clock_timestamp()").Scan(&end, &times[i]))
		ends[i] = decoder.LSN(end)
	}

	fork := func(covers, writtenAfter int) decoder.LSN {
		s := &Server{Timeline: 1, Confirmed: ends[0], WALEnd: ends[4] + 1}
		cp := &publish.Checkpoint{Position: pos(1, ends[covers]-1), WrittenAt: times[writtenAfter].Add(-time.Second)}
		must(t, s.FindFork(t.Context(), conn, slot.Config{Slot: "fork", Publication: "outboxes"}, cp, "tables"))
		return s.Fork
	}
	if got := fork(2, 2); got != 0 {
		t.Errorf("transactions after the checkpoint show a fork at %s", got)
	}
	if got := fork(4, 0); got != ends[0] {
		t.Errorf("the fork is at %s, want the slot's position %s", got, ends[0])
	}
	timelines, err := slot.ParseHistory(2, "1\t"+ends[4].String()+"\tpromoted\n")
	must(t, err)
	promoted := &Server{Timeline: 2, Confirmed: ends[0], WALEnd: ends[4] + 1, History: timelines}
	promoted.Identity.DatabaseOID = 1
	cp := &publish.Checkpoint{Identity: promoted.Identity, Position: pos(1, ends[4]-1), WrittenAt: times[0].Add(-time.Second)}
	must(t, promoted.FindFork(t.Context(), conn, slot.Config{Slot: "fork", Publication: "outboxes"}, cp, "tables"))
	if next := Rebase("app", cp, promoted, nil, nil, nil, times[4]).Next; promoted.Fork != ends[0] || next.Position.Commit >= ends[0] {
		t.Errorf("after a failover, the fork is at %s, and the bridge resumes after %s; the slot is at %s", promoted.Fork, next.Position, ends[0])
	}
	if got := fork(2, 1); got <= ends[0] || got > ends[1] {
		t.Errorf("the change of a table shows a fork at %s; the transactions end at %v", got, ends)
	}
}
