package tenants_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// aggregates is how many the rows of a backlog have. A single row belongs to the first.
const aggregates = 50

// row is a committed row. The test keeps them all, because polling deletes rows, and a trouble drops a table.
type row struct {
	table, aggregate string
	id               string // of its message
	// mayBeLost is set if its polled table was dropped. waits is set while it is behind a parked row.
	mayBeLost, waits bool
}

// insertSQL returns a statement that inserts rows. It names no columns, because a trouble renames one.
func insertSQL(tenant, count int) string {
	return fmt.Sprintf(`INSERT INTO %s OVERRIDING USER VALUE
		SELECT gen_random_uuid(), 0, 'order', n %% %d, 'Placed' FROM generate_series(0, %d - 1) AS n
		RETURNING id::text, aggregate_id`, tableOf(tenant), aggregates, count)
}

// write commits one row.
func (h *history) write(tenant int) row { return h.insert(h.application, tenant, 1)[0] }

// insert inserts rows, and returns them. If conn is in a transaction, the caller must commit it.
func (h *history) insert(conn *pgx.Conn, tenant, count int) []row {
	return h.collect(conn, tenant, insertSQL(tenant, count))
}

// collect is insert with a statement that returns the id and the aggregate of each row.
func (h *history) collect(conn *pgx.Conn, tenant int, statement string) []row {
	found, _ := conn.Query(h.Context(), statement, pgx.QueryExecModeSimpleProtocol) // CollectRows returns its error
	rows, err := pgx.CollectRows(found, func(found pgx.CollectableRow) (row, error) {
		r := row{table: tableOf(tenant)}
		err := found.Scan(&r.id, &r.aggregate)
		r.id = string(event.AppendMsgID(nil, env.Source, r.table, []byte(r.id), ""))
		return r, err
	})
	h.must(err)
	h.rows = append(h.rows, rows...)
	return rows
}

// arrivals are the message ids of the stream, as far as they have been read.
type arrivals struct {
	mu       sync.Mutex
	ids      []string       // in the order of the stream
	sequence map[string]int // of the first message with an id
	geometry sync.Map       // the geometry_status of each id
}

// watch reads the stream until the test ends.
func watch(t testing.TB, js jetstream.JetStream) *arrivals {
	a := &arrivals{sequence: map[string]int{}}
	consumer, err := js.OrderedConsumer(t.Context(), env.Stream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	reading, err := consumer.Consume(func(m jetstream.Msg) {
		var body struct {
			Status string `json:"geometry_status"`
		}
		_ = json.Unmarshal(m.Data(), &body) // only a feature's event has that field
		id := m.Headers().Get(event.HeaderMsgID)
		a.geometry.Store(id, body.Status)
		a.add(id)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(reading.Stop)
	return a
}

func (a *arrivals) add(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ids = append(a.ids, id); a.sequence[id] == 0 {
		a.sequence[id] = len(a.ids)
	}
}

func (a *arrivals) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.ids)
}

func (a *arrivals) geometryOf(id string) (status any, stored bool) { return a.geometry.Load(id) }

// lacking returns those of the rows that have no message yet.
func (a *arrivals) lacking(rows []row) []row {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return a.sequence[r.id] > 0 })
}

// overtakers counts the messages of a table that are stored after a stream sequence, and before the last of the rows.
func (a *arrivals) overtakers(table string, after int, rows []row) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	last := 0
	for _, r := range rows {
		last = max(last, a.sequence[r.id])
	}
	for _, id := range a.ids[min(after, last):last] {
		if strings.Contains(id, "/"+table+"/") {
			n++
		}
	}
	return n
}

// awaitStored waits until each of the rows has a message.
func (h *history) awaitStored(rows []row) {
	h.Helper()
	left := func() int {
		h.wantRunning()
		return len(h.stream.lacking(rows))
	}
	if !testkit.Drained(timeout, left) {
		h.Fatalf("rows of %s are not published", tablesOf(h.stream.lacking(rows)))
	}
}

func tablesOf(rows []row) (tables []string) {
	for _, r := range rows {
		if !slices.Contains(tables, r.table) {
			tables = append(tables, r.table)
		}
	}
	return tables
}

// expected returns the rows that the stream must have. That leaves out a row that may be lost, unless it or a later one of its aggregate is stored.
func (h *history) expected() (rows []row) {
	begun := map[[2]string]bool{}
	for _, r := range slices.Backward(h.rows) {
		aggregate := [2]string{r.table, r.aggregate}
		if !r.mayBeLost || begun[aggregate] || len(h.stream.lacking([]row{r})) == 0 {
			begun[aggregate] = true
			rows = append(rows, r)
		}
	}
	slices.Reverse(rows)
	return rows
}

// checkRows audits the stream.
func (h *history) checkRows() {
	var ledger audit.Ledger
	for _, r := range h.expected() {
		h.must(ledger.Commit(r.id, string(event.AggregateKey(nil, r.table, []byte("order"), []byte(r.aggregate)))))
	}
	h.must(ledger.Stored(h.Context(), h.JS, env.Stream))
	if report := ledger.Report(); !report.Clean() {
		h.Error(report.String())
	}
}
