package retention_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

var steps = []struct {
	name    string
	deletes bool
	do      func(*history)
}{
	{"write", false, (*history).write},
	{"requeue", false, (*history).requeue},
	{"requeue", false, (*history).requeue},
	{"add an outbox", false, (*history).addOutbox},
	{"attach", false, (*history).attach},
	{"rewrite", false, func(h *history) {
		h.sql("ALTER TABLE %s ALTER event_type TYPE text USING event_type || ''", pick(h, h.joined).name)
	}},
	{"expire", false, (*history).expire},
	{"incident", false, (*history).incident},
	{"repair", false, func(h *history) { h.tidegate("verify", "--repair", "--unordered") }},
	{"recover", false, func(h *history) { h.tidegate("recover", "--yes") }},
	{"dismiss", true, (*history).dismiss},
	{"maintain", true, (*history).maintain},
	{"maintain", true, (*history).maintain},
}

// create makes a table as another relay has left it.
func (h *history) create(name string) {
	from := shapes
	if h.Mode.Polls() {
		from = shapes[:3]
	}
	o := pick(h, from)
	o.name, o.partitioned = name, h.chance(2)
	id, by := pick(h, []string{"bigserial", "uuid DEFAULT gen_random_uuid()"}), ""
	if o.partitioned {
		by = "PARTITION BY RANGE (created_at); CREATE TABLE " + name + "_rest PARTITION OF " + name + " DEFAULT"
	}
	h.sql(`CREATE TABLE %[1]s (id %[2]s, aggregate_type text DEFAULT 'order', aggregate_id text DEFAULT '1', event_type text DEFAULT 'made',
		payload jsonb, status %[3]s, created_at timestamptz NOT NULL) %[4]s; CREATE INDEX ON %[1]s (created_at); CREATE INDEX ON %[1]s (id)`, name, id, o.column, by)
	if strings.HasPrefix(id, "uuid") {
		o.published += ", order_by: created_at"
	}
	h.tables = append(h.tables, &o)
	var rows []string
	for range 6 + h.random.IntN(20) {
		rows = append(rows, h.row(&o, pick(h, []string{o.pending, o.done, o.failed}), "now() - interval '30 days'"))
	}
	h.sql("%s", insert(name, rows))
}

// row adds a row to the ledger, and returns its values.
func (h *history) row(o *outbox, status, created string) string {
	n := len(h.ledger) + 1
	h.ledger[n] = &entry{table: o, status: status}
	return fmt.Sprintf("('%[1]d', %[2]s, %[3]s + interval '%[1]d ms')", n, status, created)
}

func insert(into string, rows []string) string {
	return "INSERT INTO " + into + " (payload, status, created_at) VALUES " + strings.Join(rows, ", ")
}

// write inserts rows as the application does. Some are backdated, and some have a status that is not pending.
func (h *history) write() {
	for _, o := range h.tables {
		var rows []string
		for range 4 {
			status := o.pending
			if o.failed != o.done && o.published != shapes[3].published && h.chance(6) {
				status = o.failed
			}
			rows = append(rows, h.row(o, status, pick(h, []string{"now() - interval '1 minute'", "now() - interval '40 days'"})))
		}
		h.sql("%s", insert(o.name, rows))
	}
}

// requeue makes rows pending that were never published, as an operator does.
func (h *history) requeue() {
	h.awaitPublished()
	rows := h.numbers(func(e *entry) bool { return !e.pending() && !e.stored })
	for range min(2, len(rows)) {
		n := pick(h, rows)
		e := h.ledger[n]
		h.sql("UPDATE %s SET status = %s WHERE payload = '%d'", e.table.name, e.table.pending, n)
		e.status, e.doneBefore, e.leftOut = e.table.pending, false, false
	}
}

// addOutbox configures the next table, and starts the bridge with it.
func (h *history) addOutbox() {
	if len(h.joined) == len(h.tables) {
		return
	}
	h.restart(func() {
		o := h.tables[len(h.joined)]
		h.joined = append(h.joined, o)
		h.Config += fmt.Sprintf("  - {table: public.%s, kind: event, stream: OUTBOX, published: %s}\n", o.name, o.published)
		h.Logf("outbox %+v", o)
		h.Role.Grant(h, h.Config, nil)
		h.join(o)
		h.AcceptTakeover(h)
	})
	h.write()
}

func (h *history) restart(between func()) {
	if h.bridge != nil {
		env.Stop(h, h.bridge)
	}
	between()
	h.bridge = h.Start(h)
}

// attach makes a table with rows a partition, and goes on writing to it.
func (h *history) attach() {
	o := pick(h, h.joined)
	if !o.partitioned {
		return
	}
	h.days++
	part, day := fmt.Sprint("attached_", h.days), fmt.Sprintf("timestamptz '2020-01-%02d 00:00Z'", h.days)
	statements := []string{
		fmt.Sprintf("CREATE TABLE %s (LIKE %s INCLUDING ALL)", part, o.name),
		insert(part, []string{h.row(o, o.pending, day), h.row(o, o.pending, day)}),
		fmt.Sprintf("ALTER TABLE %s ATTACH PARTITION %s FOR VALUES FROM (%[3]s) TO (%[3]s + interval '1 day')", o.name, part, day),
	}
	if h.chance(2) {
		statements = []string{strings.Join(statements, "; ")}
	}
	for _, statement := range append(statements, insert(o.name, []string{h.row(o, o.pending, day)})) {
		h.sql("%s", statement)
	}
	if !h.Mode.Polls() && h.chance(3) { // that hides how old the rows are
		h.sql("UPDATE %s SET aggregate_id = '2'", part)
		testkit.Eventually(h, timeout, func() bool {
			return testkit.Value[bool](h, h.URL, "SELECT pg_stat_get_tuples_updated($1::text::regclass) > 0", part)
		}, "the server has counted the update")
	}
}

// expire lets the stream keep only its newest messages.
func (h *history) expire() {
	h.awaitPublished()
	stream, err := h.JS.Stream(h.Context(), env.Stream)
	if err != nil {
		h.Fatal(err)
	}
	config := stream.CachedInfo().Config
	h.expires = true
	config.MaxMsgs, config.Discard = 12, jetstream.DiscardOld
	if _, err := h.JS.UpdateStream(h.Context(), config); err != nil {
		h.Fatal(err)
	}
}

// incident loses rows on their way to the stream, and recovers.
func (h *history) incident() {
	h.awaitPublished()
	h.restart(func() {
		if !h.Mode.Polls() {
			testkit.Eventually(h, timeout, func() bool {
				return testkit.Value[bool](h, h.URL, "SELECT NOT bool_or(active) FROM pg_replication_slots")
			}, "the slot is free")
		}
		lose := []func(){func() { h.deleteStream("KV_tidegate_parked") }}
		if !h.Mode.Polls() {
			dropSlot := func() { h.sql("SELECT pg_drop_replication_slot('tidegate')") }
			lose = append(lose, dropSlot, func() { dropSlot(); h.deleteStream("KV_tidegate") },
				func() { h.sql("ALTER PUBLICATION tidegate SET (publish = 'update')") })
		}
		pick(h, lose)()
		h.write()
		if !h.Mode.Polls() {
			h.sql("ALTER PUBLICATION tidegate SET (publish = 'insert')")
		}
		h.tidegate("recover", "--yes")
	})
}

func (h *history) deleteStream(name string) {
	h.Log("deleting", name)
	if err := h.JS.DeleteStream(h.Context(), name); err != nil {
		h.Fatal(err)
	}
}

// dismiss is the operator's choice to leave out what is pending now, and not published.
func (h *history) dismiss() {
	for _, n := range h.numbers(func(e *entry) bool { return e.pending() && !h.Mode.Polls() && slices.Contains(h.joined, e.table) }) {
		h.ledger[n].leftOut = true
	}
	h.tidegate("recover", "--yes", "--dismiss")
}

func (h *history) maintain() {
	h.tidegate("maintain")
	h.checkDeleted()
}

// awaitPublished waits until the bridge has nothing left to do.
func (h *history) awaitPublished() {
	if !h.Mode.Polls() {
		confirm := func() {
			h.sql("SELECT pg_logical_emit_message(true, 'test', '')")
			h.AwaitConfirmed(h, timeout)
		}
		// If a step has interrupted the first copy, its new slot begins beyond the first message, before any row is copied.
		h.firstCopy.Do(confirm)
		confirm()
	} else {
		for _, o := range h.joined {
			testkit.Eventually(h, timeout, func() bool {
				return testkit.Value[bool](h, h.URL, fmt.Sprintf("SELECT count(*) = 0 FROM %s WHERE status IS NOT DISTINCT FROM %s", o.name, o.pending))
			}, "the rows of %s are marked", o.name)
		}
	}
	h.readMessages()
}
