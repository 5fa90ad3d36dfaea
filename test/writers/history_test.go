package writers_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// history is one seed's run.
type history struct {
	t                          *testing.T
	pg                         *testkit.PG
	program                    *testkit.Program
	random                     *rand.Rand
	isPartitioned, hasPolicies bool

	// Each statement runs in plain, and then in ours, which has the triggers.
	plain, ours *database
	sessions    []*session

	numbers int
	// committed holds the numbers of each aggregate's events, in the order of their commits.
	committed map[int][]int
	// mayMiss is set once forced row security has hidden the rows of a TRUNCATE of orders.
	mayMiss bool
}

// The role writer may only insert into the outbox.
const applicationSQL = `
CREATE TABLE orders (id int PRIMARY KEY, state int);
CREATE TABLE parts (id int PRIMARY KEY, state int) PARTITION BY RANGE (id);
CREATE TABLE parts_low PARTITION OF parts FOR VALUES FROM (MINVALUE) TO (1000000);
CREATE TABLE parts_high PARTITION OF parts FOR VALUES FROM (1000000) TO (MAXVALUE) PARTITION BY RANGE (id);
CREATE TABLE parts_highest (state int, id int NOT NULL);
ALTER TABLE parts_high ATTACH PARTITION parts_highest DEFAULT;
CREATE FUNCTION book(a int, b int) RETURNS void LANGUAGE plpgsql AS
  'BEGIN INSERT INTO public.orders VALUES (a, 0); INSERT INTO public.orders VALUES (b, 0); END';
GRANT INSERT ON outbox TO writer;
GRANT ALL ON orders, parts, parts_low, parts_high, parts_highest TO writer;
ANALYZE`

const policiesSQL = `
ALTER TABLE outbox ENABLE ROW LEVEL SECURITY;
CREATE POLICY writes ON outbox FOR INSERT WITH CHECK (true);
ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY everyone ON orders USING (state >= 0)`

func (h *history) begin() {
	h.t.Logf("partitioned outbox: %t, row security: %t", h.isPartitioned, h.hasPolicies)
	h.committed = map[int][]int{}
	h.plain = h.newDatabase()
	h.ours = h.withTriggers(h.newDatabase())
	h.connect()
}

func (h *history) newDatabase() *database {
	var flags []string
	if h.isPartitioned {
		flags = []string{"--partition", "daily"}
	}
	d := newDatabase(h.t, h.pg, h.pg.PlainDatabase(h.t), h.program, flags...)
	testkit.Exec(h.t, d.owner, applicationSQL)
	if h.hasPolicies {
		testkit.Exec(h.t, d.owner, policiesSQL)
	}
	return d
}

func (h *history) withTriggers(d *database) *database {
	d.tidegate("migrate", "capture", "public.orders", "--columns", "id,state")
	d.tidegate("migrate", "capture", "public.parts", "--columns", "id,state")
	d.prepareForPolling()
	return d
}

func (h *history) connect() {
	for _, s := range h.sessions {
		for _, conn := range s.conns {
			_ = conn.Close(h.t.Context())
		}
	}
	h.sessions = nil
	for range 3 {
		h.sessions = append(h.sessions, &session{history: h, conns: [2]*pgx.Conn{testkit.Connect(h.t, h.plain.url), testkit.Connect(h.t, h.ours.url)}})
	}
}

// write runs so many rounds. In each, every session has one transaction, and their statements take turns at random.
func (h *history) write(rounds int) {
	for range rounds {
		allSerializable := h.random.IntN(5) == 0
		var open [][]func()
		for _, s := range h.sessions {
			open = append(open, s.drawTransaction(allSerializable))
		}
		for len(open) > 0 {
			i := h.random.IntN(len(open))
			open[i][0]()
			if open[i] = open[i][1:]; len(open[i]) == 0 {
				open = slices.Delete(open, i, i+1)
			}
		}
		h.check()
	}
}

func (h *history) drawTruncations() []string {
	all := []string{"orders", "parts", "parts_low", "parts_high", "orders, parts, outbox", "outbox, orders, parts RESTART IDENTITY"}
	h.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:4]
}

func (h *history) truncate(tables string) {
	s := h.sessions[0]
	emptiesOutbox := strings.Contains(tables, "outbox")
	s.exec("BEGIN ISOLATION LEVEL " + pick(h.random, "READ COMMITTED", "REPEATABLE READ") + "; SET LOCAL ROLE {owner}")
	if emptiesOutbox {
		clear(h.committed)
	} else {
		s.insert(1)
	}
	s.exec("TRUNCATE " + tables)
	s.insert(1)
	s.commit("COMMIT")
	h.mayMiss = h.mayMiss || h.hasPolicies && tables == "orders"
	h.check()
}

// restoreForm is a way to move the data to another database.
type restoreForm struct {
	dump, restore string
	// options are those that the manual names for a load past the capture triggers.
	options string
}

const announced = "-c tidegate.announced=public.orders,public.parts"

var restoreForms = []restoreForm{
	{dump: "--format=custom", restore: "--jobs=2"},
	{dump: "--format=plain"},
	{dump: "--format=directory", restore: "--single-transaction"},
	{dump: "--format=custom --data-only --schema=public --load-via-partition-root", restore: "--single-transaction", options: announced},
	{dump: "--format=plain --data-only --schema=public --rows-per-insert=50", options: announced},
	{dump: "--format=custom --data-only --schema=public", restore: "--jobs=2", options: announced},
	{dump: "--format=custom --data-only --schema=public", restore: "--disable-triggers"},
}

// restore moves ours to a new database, in which the history goes on.
func (h *history) restore(form restoreForm) {
	h.t.Logf("pg_dump %s; pg_restore %s", form.dump, form.restore)
	const numbered = "SELECT id || ' ' || seq FROM outbox ORDER BY id"
	testkit.Exec(h.t, h.ours.url, "UPDATE outbox SET traceparent = NULL WHERE seq % 3 = 0") // these rows now lie behind later ones
	before := testkit.Column[string](h.t, h.ours.url, numbered)
	file := filepath.Join(h.t.TempDir(), "dump")
	client(h.t, "", "pg_dump", append(strings.Fields(form.dump), "--file", file, h.ours.url)...)

	target := &database{t: h.t, program: h.program, ownerName: h.ours.ownerName}
	if strings.Contains(form.dump, "--data-only") {
		target = h.withTriggers(h.newDatabase())
	} else {
		target.url = h.pg.PlainDatabase(h.t)
	}
	if strings.Contains(form.dump, "plain") {
		client(h.t, form.options, "psql", "-X", "--single-transaction", "--variable=ON_ERROR_STOP=1", "--file", file, target.url)
	} else {
		client(h.t, form.options, "pg_restore", append(strings.Fields(form.restore), "--exit-on-error", "--dbname", target.url, file)...)
	}
	if form.restore == "--disable-triggers" { // it leaves them enabled, but not ALWAYS
		target.prepareForPolling()
	}

	if after := testkit.Column[string](h.t, target.url, numbered); !slices.Equal(before, after) {
		h.t.Fatalf("the restore has changed the outbox, which had %d rows and has %d", len(before), len(after))
	}
	h.ours = target
	h.connect()
	h.check()
}

func (h *history) check() {
	h.t.Helper()
	for aggregate := range aggregates {
		query := fmt.Sprintf("SELECT payload::text::int FROM outbox WHERE aggregate_type = 'app' AND aggregate_id = '%d' ORDER BY seq", aggregate)
		if got, want := testkit.Column[int](h.t, h.ours.url, query), h.committed[aggregate]; !slices.Equal(got, want) {
			at := 0
			for at < min(len(got), len(want)) && got[at] == want[at] {
				at++
			}
			h.t.Fatalf("from place %d on, aggregate %d has the events %v, want %v", at, aggregate, got[at:min(at+9, len(got))], want[at:min(at+9, len(want))])
		}
	}
	h.wantSame("SELECT concat_ws(' ', aggregate_id, event_type, payload) FROM outbox WHERE aggregate_type = 'app' ORDER BY 1")
	h.wantSame("SELECT concat_ws(' ', seq, payload) FROM outbox WHERE aggregate_type = 'brought' ORDER BY 1")

	for _, table := range []string{"orders", "parts"} {
		h.wantSame("SELECT concat_ws(' ', id, state) FROM " + table + " ORDER BY 1")
		if table == "orders" && h.mayMiss {
			if testkit.Value[int](h.t, h.ours.url, "SELECT count(*) FROM tidegate.uncaptured_rows") > 0 {
				continue
			}
		}
		h.wantEventsGive(table)
	}
}

func (h *history) wantSame(query string) {
	h.t.Helper()
	if want, got := testkit.Column[string](h.t, h.plain.url, query), testkit.Column[string](h.t, h.ours.url, query); !slices.Equal(got, want) {
		h.t.Fatalf("%s: the %d rows differ from the %d without the triggers", query, len(got), len(want))
	}
}

// wantEventsGive applies the captured events of a table. None may create a row that exists, or remove one that does not.
func (h *history) wantEventsGive(table string) {
	h.t.Helper()
	conn := testkit.Connect(h.t, h.ours.url)
	defer conn.Close(h.t.Context())
	if _, err := capture.Retry(h.t.Context(), conn); err != nil { // as a bridge does
		h.t.Fatal(err)
	}
	const events = "SELECT ARRAY[event_type, aggregate_id, payload ->> 'state'] FROM outbox WHERE aggregate_type = $1 ORDER BY seq"
	copied := map[string]string{}
	for _, e := range testkit.Column[[]string](h.t, h.ours.url, events, table) {
		kind, id, state := e[0], e[1], e[2]
		if _, exists := copied[id]; exists == (kind == "created") {
			h.t.Fatalf("row %s of %s is %s, although its existence is %t", id, table, kind, exists)
		}
		if copied[id] = state; kind == "removed" {
			delete(copied, id)
		}
	}
	rows := testkit.Column[[]string](h.t, h.ours.url, "SELECT ARRAY[id::text, state::text] FROM "+table)
	differs := func(row []string) bool { return copied[row[0]] != row[1] }
	if len(rows) != len(copied) || slices.ContainsFunc(rows, differs) {
		h.t.Fatalf("the events give %d rows of %s, which differ from its %d", len(copied), table, len(rows))
	}
}

func pick[T any](random *rand.Rand, among ...T) T { return among[random.IntN(len(among))] }
