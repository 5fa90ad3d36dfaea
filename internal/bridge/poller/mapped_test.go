package poller_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// mappedTable replaces the outbox by one without a sequence. All rows have the same time, so they are ordered by the guess.
const mappedTable = `DROP TABLE outbox; CREATE TYPE state AS ENUM ('new', 'sent', 'failed');
CREATE TABLE outbox (id text PRIMARY KEY DEFAULT gen_random_uuid(), key text, event_type text, payload text, name text, tenant int DEFAULT 1,
	at timestamp NOT NULL DEFAULT '2026-01-01', millis bigint DEFAULT 1767225600000, state state DEFAULT 'new', sent_at timestamptz, sent bool,
	retries int DEFAULT 0)`

const (
	byColumn = "columns: {aggregate_id: key, created_at: at}, order_by: at, "
	byPath   = "columns: {aggregate_id: {column: payload, path: key}, created_at: at}, order_by: at, "
	byState  = "published: {column: state, pending: new, done: sent, at: sent_at}"
)

func mappedConfig(mapping, poll string) string {
	return strings.Replace(pollConfig, "kind: event", "only: {tenant: 1}, headers: {Retries: retries}, "+mapping, 1) + "poll: {max_delay: 50ms, " + poll + "}\n"
}

func newMappedEnv(t *testing.T, config string) *pollEnv {
	t.Helper()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, mappedTable)
	e.grant(config)
	return e
}

// mappedRows returns the statement that inserts the rows with some numbers for an aggregate.
func mappedRows(key string, from, to, size int) string {
	return fmt.Sprintf(`INSERT INTO outbox (key, event_type, name, payload) SELECT '%[1]s', n, '%[1]s-' || to_char(n, 'FM00000'),
		json_build_object('key', '%[1]s', 'pad', repeat('x', %[4]d)) FROM generate_series(%[2]d, %[3]d) n;`, key, from, to, size)
}

func (e *pollEnv) wantPending(n int) {
	e.t.Helper()
	testkit.Drain(e.t, time.Minute, func() int {
		return distance(testkit.Value[int](e.t, e.URL, "SELECT count(*)::int FROM outbox WHERE sent_at IS NULL AND sent IS NULL"), n)
	}, "%d rows are neither marked nor deleted", n)
}

// storeUnmarked starts a bridge that stores n messages, but cannot mark the rows until the returned function has run some SQL.
func (e *pollEnv) storeUnmarked(config string, n int) (*bridge, func(sql string)) {
	holder := testkit.Connect(e.t, e.URL)
	exec := func(sql string) {
		if _, err := holder.Exec(e.t.Context(), sql); err != nil {
			e.t.Fatal(err)
		}
	}
	exec("BEGIN; SELECT FROM outbox FOR UPDATE")
	b := e.start(config)
	testkit.Drain(e.t, time.Minute, func() int { return distance(e.count(), n) }, "the rows are stored")
	return b, func(sql string) { exec(sql + "; COMMIT") }
}

func (e *pollEnv) wantSeries(key string, n int) {
	e.t.Helper()
	if got := e.messages()[key]; len(got) != n || !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != n {
		e.t.Errorf("aggregate %s has %v, want %d events in order", key, got, n)
	}
}

// eachMapping runs a test for each way of reading a table. config adds keys to poll.
func eachMapping(t *testing.T, test func(t *testing.T, e *pollEnv, config func(poll string) string)) {
	for _, c := range []struct {
		name, mapping, poll, sql string
		quick                    bool
	}{
		{"time", byColumn + byState, "", "", true},
		{"path", byPath + "published: sent", "", "", true},
		{"no index", byColumn + "published: sent_at", "", "DROP INDEX outbox_unpublished_idx", false},
		{"text", "columns: {aggregate_id: {column: key, default: x}, aggregate_type: {value: o}}, order_by: name", "published: delete, ", "", false},
		{"list and cut", `columns: {aggregate_id: {column: name, before: "-"}, created_at: millis}, order_by: [millis, name], ` + byState, "", "", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if !c.quick {
				testkit.Long(t)
			}
			t.Parallel()
			config := func(poll string) string { return mappedConfig(c.mapping, c.poll+poll) }
			e := newMappedEnv(t, config(""))
			testkit.Exec(t, e.URL, "INSERT INTO outbox (key, tenant) VALUES ('a', 2);"+c.sql) // not ours
			test(t, e, config)
		})
	}
}

func TestMappedParkedRowBlocksOnlyItsAggregate(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	eachMapping(t, func(t *testing.T, e *pollEnv, config func(string) string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 1, 1)+mappedRows("a", 2, 2, 2000)+mappedRows("a", 3, 600, 1)+mappedRows("b", 1, 2, 1)+
			mappedRows("c", 0, 0, 2000)+mappedRows("c", 1, 1, 1))
		e.start(config("batch: 100"))
		e.WantEvents("b", "1 2")
		testkit.Eventually(t, time.Minute, func() bool { return len(e.Rows()) == 2 }, "two rows are parked")
		e.RequestAndWait(parking.Discard, "0")
		e.WantEvents("c", "1")
		testkit.Exec(t, e.URL, mappedRows("d", 1, 2, 1)+"UPDATE outbox SET at = '2025-01-01', millis = 1 WHERE name = 'd-00001'") // before passed rows
		e.WantEvents("d", "1 2")
		testkit.Exec(t, e.URL, mappedRows("b", 3, 3, 1)+mappedRows("b", 4, 4, 1)+`UPDATE outbox SET payload = '{"key": "a"}' WHERE name = 'a-00002'`)
		e.WantEvents("b", "1 2 3 4")
		e.WantEvents("a", "1")
		e.RequestAndWait(parking.Retry, "2")
		e.wantPending(1)
		e.wantSeries("a", 600)
	})
}

func TestMappedInterruptedBatchIsStoredOnce(t *testing.T) {
	testkit.Long(t) // TestDrawnInterruptionsRepeatNoRow interrupts batches of mapped tables too
	t.Parallel()
	eachMapping(t, func(t *testing.T, e *pollEnv, config func(string) string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 40, 1))
		b, unlock := e.storeUnmarked(config(""), 40)
		if err := b.stop(); err != nil {
			t.Error(err)
		}
		// Several batches of rows with the same time now come first.
		unlock(mappedRows("a", 41, 60, 1) + "UPDATE outbox SET retries = 1 WHERE event_type::int <= 40")
		e.waitForDuplicateWindow()
		e.start(config("batch: 7"))
		e.wantPending(1)
		e.wantSeries("a", 60)
	})
}

func TestRowsWithoutAnAggregateThatAreUpdatedMeanwhileAreMarkedByTheirBatch(t *testing.T) {
	t.Parallel()
	config := mappedConfig("order_by: at, "+byState, "")
	e := newMappedEnv(t, config)
	testkit.Exec(t, e.URL, mappedRows("a", 1, 5, 1))
	_, unlock := e.storeUnmarked(config, 5)
	unlock("UPDATE outbox SET retries = 1; UPDATE outbox SET state = 'failed' WHERE event_type = '3'")
	e.wantPending(1)
	e.wantSeries("all", 5)
	m, err := e.Operator().Get(t.Context(), parking.PollKey("app", "public.outbox", 0))
	var record struct{ Interrupted any }
	if err != nil || m == nil || json.Unmarshal(m.Data, &record) != nil || record.Interrupted != nil {
		t.Errorf("the rows were read again: %v, %v", record, err)
	}
}

func TestRowThatHidesItsAggregateIsParkedAloneAndReleasedAsRepair(t *testing.T) {
	t.Parallel()
	config := mappedConfig(byPath+byState, "")
	e := newMappedEnv(t, config)
	testkit.Exec(t, e.URL, "INSERT INTO outbox (event_type, payload) VALUES ('1', '{');"+mappedRows("a", 2, 2, 1))
	e.start(config)
	e.WantStates("parked 1")
	e.wantPending(1)
	testkit.Exec(t, e.URL, `UPDATE outbox SET payload = '{"key": "a"}' WHERE event_type = '1'`)
	e.RequestAndWait(parking.Retry, "1")
	e.WantEvents("a", "2 1")
	if m, err := e.Operator().Message(t.Context(), "OUTBOX", 2); err != nil || m.Header.Get(event.HeaderLate) != event.LateRepair {
		t.Errorf("the message is no repair: %v, %v", m, err)
	}
}

func TestAnotherMappingWaitsForTheFirstAndKeepsItsParkedRows(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	config := mappedConfig(byColumn+byState, "")
	e := newMappedEnv(t, config)
	testkit.Exec(t, e.URL, mappedRows("a", 1, 1, 2000)+mappedRows("a", 2, 2, 1))
	first := e.start(config)
	e.WantStates("parked 1")
	e.SetMaxMsgSize(-1)
	// The long delay keeps this one from taking a slow instance for a stopped one.
	second := e.start(strings.Replace(mappedConfig(byPath+byState, ""), "50ms", "10s", 1))
	testkit.Eventually(t, time.Minute, func() bool {
		m, err := e.Operator().Get(t.Context(), parking.MappingKey("app", "public.outbox"))
		return err == nil && m.Seq > e.Rows()[0].Revision && !strings.Contains(string(m.Data), "asked")
	}, "the first instance answers")
	const differ = `INSERT INTO outbox (key, event_type, payload) VALUES ('column', '3', '{"key": "path"}')`
	testkit.Exec(t, e.URL, differ)
	e.WantEvents("column", "3")
	e.start(mappedConfig(byPath+byState, ""))
	for _, b := range []*bridge{second, first} {
		if err := b.stop(); err != nil {
			t.Error(err)
		}
	}
	testkit.Exec(t, e.URL, differ)
	e.WantEvents("path", "3")
	e.WantStates("parked 1")
	e.WantEvents("a", "")
	e.RequestAndWait(parking.Retry, "1")
	e.WantEvents("a", "1 2")
}

func TestInterruptedBatchSurvivesAnotherMapping(t *testing.T) {
	testkit.Long(t)
	numbered := strings.Replace(byColumn, "order_by: at", "order_by: seq", 1)
	for name, mappings := range map[string][2]string{"to a path": {numbered, byPath}, "to a sequence": {byPath, numbered}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newMappedEnv(t, mappedConfig(byColumn+byState, ""))
			testkit.Exec(t, e.URL, "ALTER TABLE outbox ADD seq serial;"+mappedRows("a", 1, 20, 1))
			b, unlock := e.storeUnmarked(mappedConfig(mappings[0]+byState, ""), 20)
			if err := b.stop(); err != nil {
				t.Error(err)
			}
			unlock(mappedRows("a", 21, 30, 1))
			e.start(mappedConfig(mappings[1]+byState, "batch: 7"))
			e.wantPending(0)
			e.wantSeries("a", 30)
		})
	}
}

func TestRequestsSurviveAnotherMapping(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	config := mappedConfig(byColumn+byState, "")
	e := newMappedEnv(t, config)
	testkit.Exec(t, e.URL, mappedRows("a", 1, 1, 2000)+mappedRows("b", 1, 1, 2000)+mappedRows("b", 2, 2, 1)+mappedRows("c", 1, 1, 9000))
	first := e.start(config)
	e.WantStates("parked 1, parked 1, parked 1")
	noError(t, first.stop())
	e.SetMaxMsgSize(5000)
	answered := map[string]func() string{}
	for _, r := range e.Rows() {
		action := parking.Retry
		if r.AggregateID == "b" {
			action = parking.Discard
		}
		asked, err := parking.Ask(t.Context(), e.Operator(), "app", action, []parking.Ref{r.Ref()})
		noError(t, err)
		answered[r.AggregateID] = func() string {
			noError(t, asked[0].Wait(t.Context(), nil))
			return asked[0].Refused[0]
		}
	}
	e.start(mappedConfig(byPath+byState, ""))
	for aggregate, refusal := range answered {
		if why := refusal(); (why != "") != (aggregate == "c") {
			t.Fatalf("the refusal for %s is %q", aggregate, why)
		}
	}
	e.WantEvents("a", "1")
	e.WantEvents("b", "2")
}

// The batch waits for the lock on its second row. Meanwhile the first is updated, and a new row with the same time gets its ctid.
func TestNewRowAtTheAddressOfAPublishedOneIsNotMarked(t *testing.T) {
	t.Parallel()
	config := mappedConfig(byColumn+byState, "")
	e := newMappedEnv(t, config)
	testkit.Exec(t, e.URL, "CREATE INDEX ON outbox (retries);"+mappedRows("a", 1, 2, 1)) // a HOT update would keep the address in use
	app, holder := testkit.Connect(t, e.URL), testkit.Connect(t, e.URL)
	exec := func(conn *pgx.Conn, sql string) {
		_, err := conn.Exec(t.Context(), sql)
		noError(t, err)
	}
	exec(app, "BEGIN; UPDATE outbox SET retries = 1 WHERE event_type = '1'")
	exec(holder, "BEGIN; SELECT FROM outbox WHERE event_type = '2' FOR UPDATE")
	e.start(config)
	testkit.Eventually(t, time.Minute, func() bool { return e.count() == 2 }, "the rows are stored")
	exec(app, "COMMIT")
	testkit.Eventually(t, time.Minute, func() bool {
		exec(app, "VACUUM (FREEZE, INDEX_CLEANUP ON, TRUNCATE OFF) outbox")
		exec(app, "BEGIN;"+mappedRows("a", 3, 3, 1))
		var reused bool
		noError(t, app.QueryRow(t.Context(), "SELECT ctid = '(0,1)' FROM outbox WHERE event_type = '3'").Scan(&reused))
		if !reused {
			exec(app, "ROLLBACK")
		}
		return reused
	}, "the new row has the address of the first")
	exec(app, "COMMIT")
	exec(holder, "COMMIT")
	e.wantPending(0)
	e.wantSeries("a", 3)
}
