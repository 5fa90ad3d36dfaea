package chaos_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

const (
	tablesStream = "TABLES"
	tablesConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish, on_lost: replay}
publish: {max_row: 256KiB}
streams: [{name: OUTBOX, duplicate_window: 1s}, {name: TABLES, duplicate_window: 1s}]
outboxes: [{table: public.outbox, stream: OUTBOX}]
tables:
  - {table: public.plain, columns: [version, name, note], stream: TABLES, geometry: none}
  - {table: public.layer, columns: [version, name, note], stream: TABLES, h3_resolution: 6}
`
)

// tables is a system that also publishes a plain table and a layer.
type tables struct {
	*system
	random  *rand.Rand
	spatial bool // the server has PostGIS
	stream  *mirror.Stream

	copied, released atomic.Int64 // messages that were sent of existing and of parked rows
}

func TestTheCopyEqualsTheTable(t *testing.T) {
	testkit.Long(t)
	part := testkit.PartOf(t)
	for n := range setting(t, "SEEDS") {
		v := variant{kind: "wal", tables: true, seed: setting(t, "SEED") + n}
		part.Run(v.name(), func(t *testing.T) {
			t.Parallel()
			newTables(t, v).run()
		})
	}
}

func newTables(t *testing.T, v variant) *tables {
	s := &tables{system: &system{t: t, variant: v}, random: rand.New(rand.NewPCG(v.seed, 0))}
	s.System = env.New(t, env.Options{Config: tablesConfig, Setup: tablesSetup, Postgres: shortTimeouts(), NATS: syncs()})
	testkit.Exec(t, s.URL, "ALTER TABLE plain REPLICA IDENTITY DEFAULT; ALTER TABLE layer REPLICA IDENTITY FULL")
	s.spatial = testkit.Value[bool](t, s.URL, "SELECT to_regtype('geometry') IS NOT NULL")
	s.servers, s.entries, s.stream = []*testkit.NATSServer{s.NATS}, []*testkit.NATSServer{s.NATS}, mirror.NewStream(s.JS, tablesStream)
	config := tablesConfig
	if !s.spatial {
		config = strings.Replace(config, ", h3_resolution: 6", "", 1)
	}
	s.bridges = [2]*bridge{s.newBridge("bridge 0", config), s.newBridge("bridge 1", config)}
	for _, subject := range []string{"table.>", "geo.>"} {
		_, err := s.JS.Conn().Subscribe(subject, s.count)
		s.check(err)
	}
	s.handler, s.inbox = receive, s.areaConsumer()
	return s
}

func (s *tables) count(m *nats.Msg) {
	if late := m.Header.Get("Tidegate-Late"); late == "parked" || late == "repair" {
		s.released.Add(1)
	} else if m.Header.Get("Tidegate-Event-Type") == "existing" {
		s.copied.Add(1)
	}
}

// run compares after each of three copies, because a later copy or truncation would hide a difference.
func (s *tables) run() {
	t, writer, operator := s.t, load.Write(s.t, s.URL, 10, s.seed), s.retryAll()
	s.round(0, s.launchAll)
	testkit.Exec(t, s.URL, "TRUNCATE versions") // some are older than the slot
	s.round(1, s.requestCopies)
	s.AwaitConfirmed(t, patience)
	s.checkVersions()
	s.round(2, s.loseSlot)
	if s.spatial {
		s.copyArea()
	}
	writer.End()
	s.AwaitAll(t, patience)
	s.AwaitConfirmed(t, patience)
	s.compare()
	for _, table := range tableNames {
		s.checkMessages(table)
	}
	outbox := s.Compare(t)
	t.Logf("PostGIS: %v, %d retries; outbox: %s", s.spatial, operator.retries.Load(), outbox)
	if !outbox.Clean() || operator.retries.Load() == 0 {
		t.Error("the outbox and its stream differ, or no row was retried")
	}
	for _, b := range s.bridges {
		b.WaitReady(t, patience)
		env.Stop(t, b.Process)
	}
}

// round edits the tables while cause starts a copy of each. Both bridges are killed during a copy and during a release.
func (s *tables) round(n uint64, cause func()) {
	s.t.Logf("%s round %d", time.Now().UTC().Format("15:04:05.000"), n)
	before := map[string]int{}
	for _, table := range tableNames {
		testkit.Exec(s.t, s.URL, fill(table, "n % 3 > 0"))
		before[table] = len(mirror.Copies(s.of(table)))
	}
	endEdits, killAt := s.edit(s.random.Uint64()), s.copied.Load()+1+s.random.Int64N(keys)
	cause()
	s.interrupt("rows are copied", &s.copied, killAt)
	if n == 0 {
		s.consume()
	}
	endLarge, truncated := s.enlarge(s.random.Uint64()), func() {}
	if i := (s.seed + n) % 3; i < 2 {
		truncated = s.truncate(tableNames[i], time.Duration(s.random.Int64N(int64(time.Second))))
	}
	s.storm(s.random)
	truncated()
	s.interrupt("parked rows are released", &s.released, s.released.Load()+1+s.random.Int64N(4))
	endLarge()
	for _, table := range tableNames {
		s.await("the copy of "+table+" has ended", func() bool {
			s.pass(200 * time.Millisecond)
			return len(mirror.Copies(s.of(table))) > before[table]
		})
	}
	endEdits()
	s.compare()
}

// interrupt kills both bridges when n messages were sent, and starts them after the duplicate window.
func (s *tables) interrupt(what string, sent *atomic.Int64, n int64) {
	s.await(what, func() bool { return sent.Load() >= n })
	s.killAll()
	s.pass(1200 * time.Millisecond)
	s.launchAll()
}

// requestCopies returns when both copies have begun.
func (s *tables) requestCopies() {
	for _, table := range tableNames {
		from := len(s.of(table))
		s.snapshot(func(*testkit.Process) bool {
			return slices.ContainsFunc(s.of(table)[from:], func(m *mirror.Message) bool { return m.Marker == "snapshot_begin" })
		}, "public."+table)
	}
}

// snapshot runs the command until done. It is refused while the last copy is still ending.
func (s *tables) snapshot(done func(*testkit.Process) bool, args ...string) {
	call := testkit.Call{Args: append([]string{"snapshot"}, args...), Config: s.Config}
	p := s.start("snapshot", call)
	s.await("the bridge copies "+args[0], func() bool {
		if !p.Running() && p.Wait(s.t, patience) != 0 {
			p = s.start("snapshot", call)
		}
		return done(p)
	})
}

// copyArea gives a new consumer the rows of the area, while they are edited.
func (s *tables) copyArea() {
	from, endEdits := len(s.of("layer")), s.edit(s.random.Uint64())
	s.snapshot(func(p *testkit.Process) bool { return !p.Running() && p.Wait(s.t, patience) == 0 }, "public.layer", "--bbox", areaBox)
	endEdits()
	mirror.Await(s.t, patience, "the area since its copy", s.rows("layer", whereInArea), func() []*mirror.Message { return s.of("layer")[from:] }, inArea)
}

// loseSlot loses the slot while rows are parked.
func (s *tables) loseSlot() {
	endLarge := s.enlarge(s.random.Uint64())
	s.pass(500 * time.Millisecond)
	s.killAll()
	endLarge()
	keep := func(size string) {
		testkit.Exec(s.t, s.URL, "ALTER SYSTEM SET max_slot_wal_keep_size = "+size)
		testkit.Exec(s.t, s.URL, "SELECT pg_reload_conf()")
	}
	keep("1")
	s.LoseSlot(s.t)
	keep("-1")
	s.launchAll()
}

func (s *tables) launchAll() {
	for _, b := range s.bridges {
		s.launch(b)
	}
}

func (s *tables) killAll() {
	for _, b := range s.bridges {
		b.killed = true
		b.Kill(s.t)
	}
}

// await waits for a condition, while no bridge may exit.
func (s *system) await(what string, done func() bool) {
	s.t.Helper()
	for deadline := testkit.NewDeadline(patience); !done(); s.pass(2 * time.Millisecond) {
		if deadline.Passed(1) {
			s.t.Fatalf("not within %v: %s", patience, what)
		}
	}
}
