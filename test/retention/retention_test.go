package retention_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/accounting/selfcheck"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestMain(m *testing.M) {
	testkit.ForbidFalseAlarms(selfcheck.MissingRowsWarning)
	testkit.Main(m)
}

const timeout = time.Minute

// SEED is the first seed, and SEEDS their number. PROGRAM is another program to test, and UPGRADE_FROM one that runs the first half of
// each history.
func TestOnlyRowsWithProofAreDeleted(t *testing.T) {
	testkit.Long(t)
	part := testkit.PartOf(t)
	for n := range setting(t, "SEEDS") {
		for _, mode := range []env.Mode{env.Slot, env.Mark} {
			seed := setting(t, "SEED") + n
			part.Run(fmt.Sprintf("%s-%d", mode, seed), func(t *testing.T) {
				t.Parallel()
				newHistory(t, mode, seed).run()
			})
		}
	}
}

func setting(t *testing.T, name string) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), "1"), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// outbox is a table and the way in which its rows show their state. The values are SQL.
type outbox struct {
	name, column, published string
	pending, done, failed   string
	partitioned             bool
}

// shapes holds the ways. Polling needs a value to mark rows with, so it uses only the first three.
var shapes = []outbox{
	{column: "text", published: "{column: status, pending: NEW, done: SENT}", pending: "'NEW'", done: "'SENT'", failed: "'FAILED'"},
	{column: "smallint", published: "{column: status, pending: '0', done: '1'}", pending: "0", done: "1", failed: "2"},
	{column: "timestamptz", published: "status", pending: "NULL", done: "'2020-01-01'", failed: "'2020-01-01'"},
	{column: "smallint", published: "{column: status, pending: '0'}", pending: "0", done: "1", failed: "2"},
	{column: "text", published: "{}", pending: "NULL", done: "NULL", failed: "NULL"},
}

// history is one run.
type history struct {
	testing.TB
	*env.System
	random  *rand.Rand
	skip    bool // slot.snapshot
	expires bool // the stream removes messages

	tables   []*outbox // also one that is not configured yet
	joined   []*outbox
	ledger   map[int]*entry
	days     int // how many partitions were attached
	bridge   *testkit.Process
	conn     *nats.Conn
	messages *nats.Subscription

	firstCopy sync.Once
}

const baseConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s, max_age: 0}]
retention: {keep: 1ms, batch: 7}
nats: {url: "{{.NATS}}"}
`

func newHistory(t *testing.T, mode env.Mode, seed uint64) *history {
	h := &history{TB: t, random: rand.New(rand.NewPCG(seed, 47)), ledger: map[int]*entry{}}
	o := env.Options{Config: baseConfig, Mode: mode}
	if h.chance(2) { // a boundary then lists only a few ids, and describes more rows by a bound
		o.NATS = append(o.NATS, testkit.NATSMaxPayload(4096))
	}
	if path := cmp.Or(os.Getenv("UPGRADE_FROM"), os.Getenv("PROGRAM")); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	h.System = env.New(t, o)
	if h.skip = !mode.Polls() && h.chance(4); h.skip {
		h.Config += "slot: {snapshot: skip}\n"
	} else if !mode.Polls() {
		h.Config += "slot: {snapshot: publish}\n"
	}
	h.Config += "outboxes:\n"
	testkit.Exec(t, h.URL, "DROP PUBLICATION IF EXISTS tidegate")
	h.conn = h.NATS.Connect(t)
	var err error
	if h.messages, err = h.conn.SubscribeSync("outbox.>"); err != nil {
		t.Fatal(err)
	}
	h.readMessages()
	return h
}

func (h *history) chance(oneIn int) bool { return h.random.IntN(oneIn) == 0 }

func pick[T any](h *history, from []T) T { return from[h.random.IntN(len(from))] }

func (h *history) sql(format string, args ...any) {
	testkit.Exec(h, h.URL, fmt.Sprintf(format, args...))
}

// tidegate runs a command. Exit code 3 only says that something is left to do.
func (h *history) tidegate(args ...string) (code int, out string) {
	call := testkit.Call{Args: args, Config: h.Config}
	if args[0] == "maintain" {
		call.Env = map[string]string{"TIDEGATE_POSTGRES_URL": h.URL}
	}
	code, out = h.Program.Run(h, timeout, call)
	if h.Logf("tidegate %s: %d\n%s", strings.Join(args, " "), code, out); code != 0 && code != 3 {
		h.FailNow()
	}
	return code, out
}

func (h *history) run() {
	h.create("first")
	h.create("second")
	h.addOutbox()
	const length = 10
	for n := range length {
		if n == length/2 && os.Getenv("UPGRADE_FROM") != "" {
			h.restart(func() { h.Program = testkit.Binary(h) })
		}
		step := pick(h, steps)
		if n < length/2 && os.Getenv("UPGRADE_FROM") != "" && step.deletes {
			continue
		}
		h.Log("step:", step.name)
		step.do(h)
		isOld := n < length/2 && os.Getenv("UPGRADE_FROM") != ""
		if !isOld && (testkit.IsLong() || n%4 == 0) {
			h.checkAgreement()
		}
	}
	h.maintain()
	h.tidegate("recover", "--yes")
	h.dismiss()
	h.awaitPublished()
	h.maintain()
	if left := h.numbers(func(e *entry) bool { return e.stored && (e.pending() || h.Mode.Polls()) }); len(left) > 0 {
		h.Errorf("the published rows %v are not deleted", left)
	}
	if len(h.ledger) == len(h.numbers(func(*entry) bool { return true })) {
		h.Error("no row was deleted")
	}
}
