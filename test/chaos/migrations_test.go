package chaos_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

const (
	batches, batchSteps = 4, 3
	fixPatience         = 30 * time.Second // for the outbox to catch up, and for the printed fixes to work
)

// migrations is a system whose published tables change their schema and their configuration.
type migrations struct {
	*system
	random    *rand.Rand
	bin       string // the folder of PostgreSQL's programs
	version   int    // PostgreSQL's major version
	spatial   bool   // the server has PostGIS
	relations []*relation
	target    *column // the column that a step is to change, or nil
	names     int     // how many names were made
	journal   strings.Builder

	process *testkit.Process // the bridge; nil while it is stopped
	listen  string           // its HTTP address
	mayExit bool             // the bridge may exit with a fix, as after a restore of the whole database
	writer  *load.Writer
	paused  sync.RWMutex // keeps the application from editing the tables
	stream  *mirror.Stream
	begun   atomic.Int64 // copies
}

func TestTablesSurviveMigrations(t *testing.T) {
	testkit.Long(t)
	part := testkit.PartOf(t)
	for n := range setting(t, "SEEDS") {
		v := variant{kind: "wal", migrations: true, seed: setting(t, "SEED") + n}
		part.Run(v.name(), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(v.seed, 0))
			plan := drawPlan(t, random, slices.Sorted(maps.Keys(migrationSteps)), batches*batchSteps)
			newMigrations(t, v, random, slices.Contains(plan, "crash")).run(plan)
		})
	}
}

// drawPlan returns the kinds of a run's steps, out of all kinds. STEPS names the kinds to draw from, or with a minus those to leave out.
func drawPlan(t *testing.T, random *rand.Rand, all []string, steps int) (plan []string) {
	var kinds, without []string
	for word := range strings.FieldsFuncSeq(os.Getenv("STEPS"), func(r rune) bool { return r == ',' }) {
		kind, minus := strings.CutPrefix(word, "-")
		if !slices.Contains(all, kind) {
			t.Fatalf("STEPS: %q is none of %v", kind, all)
		} else if minus {
			without = append(without, kind)
		} else {
			kinds = append(kinds, kind)
		}
	}
	if kinds == nil {
		kinds = slices.Clone(all)
	}
	kinds = slices.DeleteFunc(kinds, func(kind string) bool { return slices.Contains(without, kind) })
	for len(plan) < steps {
		for _, i := range random.Perm(len(kinds)) {
			plan = append(plan, kinds[i])
		}
	}
	return plan[:steps]
}

// postgresOf returns the folder of the PostgreSQL that a seed runs on.
func postgresOf(t *testing.T, seed uint64) string {
	version := []string{"13", "", "18"}[seed%3]
	if version == "" {
		dir, err := pgcluster.FindBinaries()
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	found, _ := filepath.Glob(filepath.Join(os.Getenv("VERSIONS_DIR"), "postgres-"+version+".*", "bin"))
	if len(found) == 0 {
		t.Fatalf("there is no PostgreSQL %s in VERSIONS_DIR=%q: make chaos installs it", version, os.Getenv("VERSIONS_DIR"))
	}
	return found[len(found)-1]
}

func newMigrations(t *testing.T, v variant, random *rand.Rand, crashes bool) *migrations {
	s := &migrations{system: &system{t: t, variant: v}, random: random, bin: postgresOf(t, v.seed)}
	o := env.Options{Config: env.Config, Postgres: append(shortTimeouts(), testkit.BinDir(s.bin)), Setup: migrationsSetup}
	if crashes {
		o.NATS = append(o.NATS, testkit.NATSSyncAlways())
	}
	s.System = env.New(t, o)
	s.Role.Expect("permission denied for table", "must be owner of publication") // a new table has to wait for the operator
	s.keep("steps", s.journal.String)
	s.keep("postgres", s.PG.Log)
	s.keep("nats", s.NATS.Log)
	s.version = testkit.Value[int](t, s.URL, "SELECT current_setting('server_version_num')::int / 10000")
	s.spatial = testkit.Value[bool](t, s.URL, "SELECT to_regtype('geometry') IS NOT NULL")
	s.note("PostgreSQL %d, PostGIS: %v", s.version, s.spatial)
	port, err := pgcluster.FreePort()
	s.check(err)
	s.listen, s.stream = fmt.Sprint("127.0.0.1:", port), mirror.NewStream(s.JS, tablesStream)
	_, err = s.JS.Conn().Subscribe("*.*.snapshot_begin.>", func(*nats.Msg) { s.begun.Add(1) })
	s.check(err)
	s.createTables()
	s.configure()
	s.runInitSQL()
	return s
}

// run compares after each few steps, which mostly concern different tables, because a later copy would hide a difference.
func (s *migrations) run(plan []string) {
	s.startBridge()
	s.AwaitActive(s.t, s.process)
	s.writer = load.Write(s.t, s.URL, 10, s.seed)
	s.runApplication()
	s.repair()
	for batch := range slices.Chunk(plan, batchSteps) {
		order := s.random.Perm(len(s.relations))
		for i, kind := range batch {
			s.migrate(kind, s.relations[order[i]])
		}
		s.repair()
	}
	s.writer.End()
	s.AwaitConfirmed(s.t, fixPatience)
	if outbox := s.Compare(s.t); !outbox.Clean() {
		s.t.Errorf("the outbox and its stream differ: %s", outbox)
	}
	env.Stop(s.t, s.process)
}

// migrate runs one step while the bridge streams, copies or is stopped.
func (s *migrations) migrate(kind string, r *relation) {
	switch kind {
	case "attach", "detach", "partition", "crash":
		r = s.relations[2]
	case "swap":
		r = s.relations[s.random.IntN(2)]
	case "geometry", "routing":
		r = s.relations[1]
	case "lock":
		s.repair() // the other tables can flow only if they are not suspended
	}
	moment := pick(s.random, "streams", "copies", "is stopped")
	s.note("STEP %s of %s, while the bridge %s", kind, r.name, moment)
	switch moment {
	case "copies":
		s.beginCopy(r)
	case "is stopped":
		s.stopBridge()
		s.edit(r.name, 20)
	}
	migrationSteps[kind](s, r)
	s.edit(r.name, 20)
	s.startBridge()
	if s.mayExit {
		s.repair()
	}
	s.awaitOutbox()
}

// beginCopy returns when a copy has begun, or the bridge has declined it for now.
func (s *migrations) beginCopy(r *relation) {
	before, end := s.begun.Load(), time.Now().Add(3*time.Second)
	p := s.Program.Start(s.t, testkit.Call{Args: []string{"snapshot", "public." + r.name}, Config: s.Config})
	s.await("a copy begins", func() bool { return s.begun.Load() > before || !p.Running() || time.Now().After(end) })
	if s.begun.Load() == before {
		s.note("no copy has begun: %s", p.Log())
	}
}

// startBridge starts the bridge if it is stopped.
func (s *migrations) startBridge() {
	if s.process == nil {
		s.process = s.start("bridge", testkit.Call{Args: []string{"run"}, Config: s.Config, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": s.listen}})
		s.note("bridge %d starts", s.process.PID())
	}
}

// stopBridge kills the bridge or shuts it down, by its process id, so that the operator's restarts draw nothing from the seed.
func (s *migrations) stopBridge() {
	if s.process == nil {
		return
	}
	log := s.process.Log()
	hasBegun := strings.Contains(log, `"msg":"streaming"`) || strings.Contains(log, `"msg":"polling"`)
	if s.exited() || s.process.PID()%2 == 0 || !hasBegun {
		s.note("bridge %d is killed", s.process.PID())
		s.process.Kill(s.t)
	} else {
		s.note("bridge %d is shut down", s.process.PID())
		env.Stop(s.t, s.process)
	}
	s.process = nil
}

// exited reports whether the bridge has ended by itself. That stops the outbox, so the test fails unless mayExit is set.
func (s *migrations) exited() bool {
	if s.process == nil || s.process.Running() {
		return false
	}
	if !s.mayExit {
		s.t.Fatalf("the bridge has exited with code %d: %s", s.process.Wait(s.t, patience), lastWords(s.process))
	}
	return true
}

// note adds a line to the test's log and to the list of steps.
func (s *migrations) note(format string, args ...any) {
	s.t.Helper()
	line := time.Now().UTC().Format("15:04:05.000 ") + strings.TrimSpace(fmt.Sprintf(format, args...))
	s.t.Log(line)
	s.journal.WriteString(line + "\n")
}

func pick[T any](random *rand.Rand, among ...T) T { return among[random.IntN(len(among))] }
