package chaos_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// ormApp is an application whose ORM migrates an outbox of events, an outbox of features, and the layer with those features.
// No migration touches its third outbox, which is tidegate's own table.
type ormApp struct {
	*migrations
	mark   string // how the rows of events show that they are finished: a key of ormMarks
	isView bool   // the layer is a view of the table buildings, and not that table itself
	// isRedated is set once the finished rows have a new created_at. Nothing then shows that they are the former relay's.
	isRedated bool
}

func TestOutboxesSurviveMigrations(t *testing.T) {
	part := testkit.PartOf(t)
	for n := range setting(t, "SEEDS") {
		for _, kind := range []string{"wal", "poll"} {
			v := variant{kind: kind, orm: true, seed: setting(t, "SEED") + n}
			part.Run(v.name(), func(t *testing.T) {
				t.Parallel()
				random := rand.New(rand.NewPCG(v.seed, 0))
				plan := drawPlan(t, random, slices.Sorted(maps.Keys(ormSteps)), testkit.Repeats(3, 8))
				newORMApp(t, v, random).run(plan)
			})
		}
	}
}

// newORMApp sets the application up. Eight seeds in a row cover each mark with a table and with a view.
func newORMApp(t *testing.T, v variant, random *rand.Rand) *ormApp {
	bin, err := pgcluster.FindBinaries()
	if err != nil {
		t.Fatal(err)
	}
	s := &ormApp{
		migrations: &migrations{system: &system{t: t, variant: v}, random: random, bin: bin, mayExit: true},
		mark:       []string{"time", "enum", "boolean", "none"}[v.seed%4],
		isView:     v.seed/4%2 == 0,
	}
	s.System = env.New(t, env.Options{Config: s.config(), Setup: s.schema(), Postgres: shortTimeouts()})
	s.Role.Expect("permission denied") // a new column or view has to wait for the operator
	s.keep("steps", s.journal.String)
	s.keep("postgres", s.PG.Log)
	s.note("source.kind: %s, mark: %s, layer: %s", v.kind, s.mark, s.layer())

	port, err := pgcluster.FreePort()
	s.check(err)
	s.listen, s.stream = fmt.Sprint("127.0.0.1:", port), mirror.NewStream(s.JS, env.Stream)
	return s
}

func (s *ormApp) run(plan []string) {
	if s.kind == "poll" { // a former relay has finished some rows
		if code, out := s.Program.Run(s.t, patience, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config}); code != 0 {
			s.t.Fatalf("accept --yes ends with %d:\n%s", code, out)
		}
	}
	s.startBridge()
	s.process.WaitReady(s.t, patience)
	s.write()
	s.catchUp()
	for _, kind := range plan {
		s.migrate(kind)
		s.catchUp()
	}

	s.verify(slices.Contains(plan, "new-mark"))
	env.Stop(s.t, s.process)
	s.compare()
}

// verify checks that tidegate itself misses no row. The finished rows are to be reported once they are redated, or with a slot, once a new mark has
// made them pending.
func (s *ormApp) verify(hasNewMark bool) {
	if s.kind == "poll" && s.mark == "none" { // no row is left to compare
		return
	}
	out, err := s.tidegate("verify")
	arePending := s.kind == "wal" && hasNewMark
	if s.mark != "none" && (arePending || s.isRedated) {
		if !strings.Contains(out, "20 rows are missing") {
			s.t.Errorf("the finished rows cannot be recognized, but: %v\n%s", err, out)
		}
	} else if err != nil {
		s.t.Errorf("every event is stored, but: %v\n%s", err, out)
	}
}

// migrate runs one migration, while the bridge runs or is stopped. The application writes before and after each transaction.
func (s *ormApp) migrate(kind string) {
	transactions := ormSteps[kind](s)
	isAtomic, isStopped := s.random.IntN(2) == 0, s.random.IntN(3) == 0
	s.note("STEP %s; in one transaction: %v; the bridge is stopped: %v", kind, isAtomic, isStopped)
	if isAtomic {
		transactions = []string{strings.Join(transactions, "; ")}
	}

	if isStopped {
		s.stopBridge()
	}
	s.write()
	for i, sql := range transactions {
		if i > 0 && !isStopped {
			s.awaitReaction()
		}
		s.commit(sql)
		s.write()
	}
	s.startBridge()
}
