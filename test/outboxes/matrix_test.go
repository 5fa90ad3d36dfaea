package outboxes_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// kind is a way to fill the id and the time of a row. Of two writers, the one that lags gets the lower values where the kind allows that.
type kind struct {
	name, id, createdAt string
	// assign returns the id of a writer's nth row. It is nil if the column has a default.
	assign func(lagging bool, n int) int
	// lagIn is the time zone of the writer that lags.
	lagIn string
}

const (
	uuidKey = "uuid PRIMARY KEY DEFAULT gen_random_uuid()"
	byNow   = "timestamptz NOT NULL DEFAULT now()"
)

var kinds = []kind{
	{name: "identity", id: "bigint GENERATED ALWAYS AS IDENTITY", createdAt: byNow},
	{name: "cached", id: "bigint GENERATED ALWAYS AS IDENTITY (CACHE 1000)", createdAt: byNow},
	{name: "now", id: uuidKey, createdAt: byNow},
	{name: "zones", id: uuidKey, createdAt: "timestamp NOT NULL DEFAULT now()", lagIn: "America/Chicago"},
	{name: "pool", id: "bigint NOT NULL", createdAt: byNow, assign: func(lagging bool, n int) int {
		if lagging {
			return n/50*100 + n%50
		}
		return n/50*100 + n%50 + 50
	}},
	{name: "ranges", id: "bigint NOT NULL", createdAt: "timestamp NOT NULL DEFAULT now()", assign: func(lagging bool, n int) int {
		if lagging {
			return 90<<53 + n
		}
		return 700<<53 + n
	}},
}

// TestEachTableShowsALossOrSaysThatItCannot runs every kind with and without an index, small and large. The short form runs two cells.
// SEED chooses the numbers of rows, the lost rows, and the messages that expire.
func TestEachTableShowsALossOrSaysThatItCannot(t *testing.T) {
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64)
	quick := []string{"ranges/indexed=true/large=false", "now/indexed=false/large=true"}
	for i := range 4 * len(kinds) {
		k, indexed, large := kinds[i/4], i&1 == 1, i&2 == 2
		name := fmt.Sprintf("%s/indexed=%t/large=%t", k.name, indexed, large)
		t.Run(name, func(t *testing.T) {
			if !slices.Contains(quick, name) {
				testkit.Long(t)
			}
			t.Parallel()
			c := newCell(t, k, indexed, large)
			c.random = rand.New(rand.NewPCG(seed, uint64(i)))
			c.loseBeforeTheCure()
			c.cureBesideAWriter()
			c.loseAfterTheCure()
			c.recoverAfterExpiry()
		})
	}
}

// cell is a table with two writers. The payload of a row is its number.
type cell struct {
	*system
	kind             kind
	random           *rand.Rand
	bridge           *testkit.Process
	leading, lagging *writer
	written          int
	// lost holds the numbers of the rows that never reach the slot.
	lost []int
}

type writer struct {
	*pgx.Conn
	rows int
}

func newCell(t *testing.T, k kind, indexed, large bool) *cell {
	t.Helper()
	c := &cell{system: newEmptySystem(t), kind: k}
	testkit.Exec(t, c.url, "CREATE TABLE outbox (id "+k.id+", aggregate_type text NOT NULL DEFAULT 'boat', aggregate_id text NOT NULL,"+
		" event_type text NOT NULL, payload jsonb, created_at "+k.createdAt+")")
	if indexed {
		testkit.Exec(t, c.url, "CREATE INDEX ON outbox (id); CREATE INDEX ON outbox (created_at)")
	}
	// The writers are no owners, and have no privilege on a sequence.
	testkit.Exec(t, c.url, "GRANT SELECT, INSERT, UPDATE ON outbox TO pg_signal_backend")
	c.lagging, c.leading = c.newWriter(k.lagIn), c.newWriter("")
	c.write(c.lagging, 1) // it now has the lowest block of a cached sequence
	c.write(c.leading, 2)
	if large {
		c.inflate("outbox")
	}
	c.draft("wal")
	c.setOutboxKey("only: {event_type: Moved}")
	c.env["TIDEGATE_STREAMS"] = `[{"name": "OUTBOX", "duplicate_window": "1s"}]`
	c.grant()
	c.bridge = c.runVerifying()
	return c
}

func (c *cell) newWriter(zone string) *writer {
	w := &writer{Conn: testkit.Connect(c, c.url)}
	c.exec(w, "SET ROLE pg_signal_backend")
	if zone != "" {
		c.exec(w, "SET TimeZone = '"+zone+"'")
	}
	return w
}

func (c *cell) exec(w *writer, sql string) {
	if _, err := w.Exec(c.Context(), sql); err != nil {
		c.Errorf("%s: %v", sql, err)
	}
}

func (c *cell) insert(w *writer, eventType string) {
	c.written++
	w.rows++
	id := "DEFAULT"
	if c.kind.assign != nil {
		id = strconv.Itoa(c.kind.assign(w == c.lagging, w.rows))
	}
	c.exec(w, fmt.Sprintf("INSERT INTO outbox (id, aggregate_id, event_type, payload) VALUES (%s, 'b%d', '%s', '%d')", id, c.written%3, eventType, c.written))
}

func (c *cell) write(w *writer, rows int) {
	for range rows {
		c.insert(w, "Moved")
	}
}

// writeUntil lets the leading writer insert a row before each look at the evidence.
func (c *cell) writeUntil(what string, holds func(evidence) bool) {
	c.Helper()
	testkit.Eventually(c, patience, func() bool {
		c.write(c.leading, 1)
		return holds(c.evidence(c.bridge))
	}, "%s", what)
}

// awaitRound returns when a round has found rows that were written after the call, or if the table cannot be verified.
func (c *cell) awaitRound() {
	c.Helper()
	since := testkit.Value[time.Time](c, c.url, "SELECT clock_timestamp()")
	c.writeUntil("a round has found new rows", func(e evidence) bool { return e.UpTo.After(since) || e.Reason == "no_index" })
}

// lose lets the lagging writer read first, and write some rounds later. One of its rows passes the filter only through an update, which
// no slot sends.
func (c *cell) lose() {
	c.Helper()
	c.exec(c.lagging, "BEGIN; SELECT")
	c.awaitRound()
	c.awaitRound()
	c.write(c.lagging, 1+c.random.IntN(8))
	c.insert(c.lagging, "Draft")
	c.lost = append(c.lost, c.written)
	c.write(c.lagging, c.random.IntN(8))
	c.exec(c.lagging, "COMMIT; UPDATE outbox SET event_type = 'Moved' WHERE event_type = 'Draft'")
}

func (c *cell) loseBeforeTheCure() {
	c.lose()
	c.writeUntil("the loss is reported, or that rows were not compared", func(e evidence) bool {
		return e.missing > 0 || e.NotCompared > 0 || e.Reason == "no_index"
	})
	_, out := testkit.Binary(c).Run(c, patience, c.call("status"))
	out = strings.Join(strings.Fields(out), " ")
	if !slices.ContainsFunc([]string{"not found in the stream", "not compared", "cannot be verified"}, func(s string) bool { return strings.Contains(out, s) }) {
		c.Errorf("status is silent: %s", out)
	}
}

func (c *cell) cureBesideAWriter() {
	f := c.allows()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		pace := time.NewTicker(10 * time.Millisecond)
		defer pace.Stop()
		for {
			select {
			case <-stop:
				return
			case <-pace.C:
				c.write(c.leading, 1)
				c.write(c.lagging, 1)
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	if c.cure(f) {
		c.stop(c.bridge)
		c.bridge = c.runVerifying()
	}
}

func (c *cell) loseAfterTheCure() {
	c.writeUntil("the table can be verified", func(e evidence) bool { return e.Reason != "no_index" })
	c.awaitRound()
	before := c.evidence(c.bridge).missing
	c.lose()
	c.writeUntil("the loss is reported", func(e evidence) bool { return e.missing > before })
	if missing := c.evidence(c.bridge).missing; missing > len(c.lost) {
		c.Errorf("%d rows are called missing, and %d are lost", missing, len(c.lost))
	}
}

// recoverAfterExpiry lets the stream remove some of the messages from before the last loss.
func (c *cell) recoverAfterExpiry() {
	stream, err := c.nats.JetStream(c).Stream(c.Context(), "OUTBOX")
	if err != nil {
		c.Fatal(err)
	}
	sent := uint64(c.written - len(c.lost))
	testkit.Eventually(c, patience, func() bool { return c.lastOf(stream) >= sent }, "all rows are stored")
	stored := c.numbers(stream, 1)
	lastLoss := c.lost[len(c.lost)-1]
	expired := 1 + c.random.IntN(lastLoss-12)
	c.Logf("%d of %d messages expire; lost are the rows %v", expired, sent, c.lost)
	config := stream.CachedInfo().Config
	config.Discard = jetstream.DiscardOld
	for _, config.MaxMsgs = range []int64{int64(sent) - int64(expired), -1} {
		if _, err := c.nats.JetStream(c).UpdateStream(c.Context(), config); err != nil {
			c.Fatal(err)
		}
	}

	out := c.command("recover", "--yes")
	stored = append(stored, c.numbers(stream, sent+1)...)
	if !slices.Contains(stored, lastLoss) {
		c.Errorf("the lost row %d is not restored:\n%s", lastLoss, out)
	}
	slices.Sort(stored)
	if distinct := len(slices.Compact(slices.Clone(stored))); distinct != len(stored) {
		c.Errorf("%d events were stored again:\n%s", len(stored)-distinct, out)
	}
}

func (c *cell) lastOf(stream jetstream.Stream) uint64 {
	info, err := stream.Info(c.Context())
	if err != nil {
		c.Fatal(err)
	}
	return info.State.LastSeq
}

// numbers returns those of the rows whose messages the stream has from a sequence on.
func (c *cell) numbers(stream jetstream.Stream, from uint64) (all []int) {
	for seq, last := from, c.lastOf(stream); seq <= last; seq++ {
		m, err := stream.GetMsg(c.Context(), seq)
		if err != nil {
			c.Fatal(err)
		}
		n, err := strconv.Atoi(string(m.Data))
		if err != nil {
			c.Fatal(err)
		}
		all = append(all, n)
	}
	return all
}
