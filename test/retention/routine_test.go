package retention_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// A routine change is refused with a fix that works, or it costs nothing. `make routine` sets ROUTINE, and each seed then takes every kind of
// step with both source kinds. STEPS names the only kinds, which every history takes that can. PROGRAM is another program to test.
func TestRoutineChangesCostNothing(t *testing.T) {
	part := testkit.PartOf(t)
	for _, s := range scenarios(t) {
		part.Run(fmt.Sprintf("%s-%s-%d", s.mode, s.layout.name, s.seed), func(t *testing.T) {
			t.Parallel()
			r := newRoutine(t, s)
			defer r.app.stop()
			r.begin()
			for n, c := range s.changes {
				r.step = c.name
				r.tell("STEP %s", c.name)
				c.do(r)
				r.awaitStored()
				if (len(s.changes)-n)%2 == 1 || os.Getenv("STEPS") != "" { // the commands take longer than most steps
					r.wantNoCost()
				}
			}
			r.step = "the incident"
			r.sufferIncident()
			r.wantNoCost()
			r.step = "the last maintain"
			r.wantLaterRowsDeleted()
		})
	}
}

// change is a kind of step.
type change struct {
	name string
	fits func(*scenario) bool // nil: every scenario
	do   func(*routine)
	keys []string // of the configuration, which it edits
}

func allChanges() []change {
	return slices.Concat(keyChanges, databaseChanges, natsChanges, bridgeChanges)
}

// expiry is the limit that removes messages from the stream.
type expiry string

const (
	neverExpire   expiry = "never"
	expireByAge   expiry = "by age"
	expireByCount expiry = "by count"
)

// scenario is what is chosen before a history begins.
type scenario struct {
	seed      uint64
	mode      env.Mode
	layout    *layout
	expiry    expiry
	clustered bool
	changes   []change
}

func withSlot(s *scenario) bool    { return !s.mode.Polls() }
func withPolling(s *scenario) bool { return s.mode.Polls() }
func withCluster(s *scenario) bool { return s.clustered }

func withLayout(of ...*layout) func(*scenario) bool {
	return func(s *scenario) bool { return slices.Contains(of, s.layout) }
}

func both(a, b func(*scenario) bool) func(*scenario) bool {
	return func(s *scenario) bool { return a(s) && b(s) }
}

func scenarios(t *testing.T) (all []*scenario) {
	if os.Getenv("ROUTINE") == "" {
		all = []*scenario{
			{seed: 1, mode: env.Slot, layout: sharedLayout, expiry: expireByCount, changes: changesNamed(t, "rewrite,subject")},
			{seed: 1, mode: env.Mark, layout: ownLayout, expiry: neverExpire, changes: changesNamed(t, "rename-database,other-mark")},
		}
		if !testkit.IsLong() {
			return all[:1]
		}
		return all
	}
	for n := range setting(t, "SEEDS") {
		seed := setting(t, "SEED") + n
		all = slices.Concat(all, deal(t, seed, env.Slot, os.Getenv("STEPS")), deal(t, seed, env.Mark, os.Getenv("STEPS")))
	}
	return slices.DeleteFunc(all, func(s *scenario) bool { return len(s.changes) == 0 })
}

// deal returns a scenario for each layout. It gives each kind of step to the shortest one that it fits, or the forced kinds to all.
func deal(t *testing.T, seed uint64, mode env.Mode, forced string) (all []*scenario) {
	random := rand.New(rand.NewPCG(seed, uint64(mode)))
	expiries := shuffled(random, []expiry{neverExpire, neverExpire, expireByAge, expireByCount})
	for n, l := range []*layout{ownLayout, undatedLayout, sharedLayout, spatialLayout} {
		all = append(all, &scenario{seed: seed, mode: mode, layout: l, expiry: expiries[n]})
	}
	all[random.IntN(len(all))].clustered = true
	kinds := shuffled(random, allChanges())
	if forced != "" {
		kinds = changesNamed(t, forced)
	}
	for _, c := range kinds {
		takers := slices.DeleteFunc(slices.Clone(all), func(s *scenario) bool { return c.fits != nil && !c.fits(s) })
		if forced == "" && len(takers) > 0 {
			takers = []*scenario{slices.MinFunc(takers, func(a, b *scenario) int { return cmp.Compare(len(a.changes), len(b.changes)) })}
		}
		for _, s := range takers {
			s.changes = append(s.changes, c)
		}
	}
	return all
}

func shuffled[T any](random *rand.Rand, all []T) []T {
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func changesNamed(t *testing.T, list string) (found []change) {
	all := allChanges()
	for name := range strings.SplitSeq(list, ",") {
		n := slices.IndexFunc(all, func(c change) bool { return c.name == name })
		if n < 0 {
			t.Fatalf("STEPS: %q is not one of %s", name, changeNames(all))
		}
		found = append(found, all[n])
	}
	return found
}

func changeNames(of []change) string {
	var names []string
	for _, c := range of {
		names = append(names, c.name)
	}
	return strings.Join(names, ",")
}

// routine is a history of routine changes.
type routine struct {
	*history
	*scenario
	journal

	settings settings
	natsUser grants.User // what the latest configuration needs
	app      application
	servers  []*testkit.NATSServer
	cluster  *testkit.NATSCluster // nil with one server
	names    int                  // how many were made up

	step  string
	story strings.Builder
}

func newRoutine(t *testing.T, s *scenario) *routine {
	r := &routine{history: &history{TB: t, random: rand.New(rand.NewPCG(s.seed, uint64(s.mode)<<8|uint64(s.layout.name[1])))}, scenario: s}
	t.Cleanup(r.keepLogs)
	t.Logf("messages expire %s; cluster: %v; STEPS=%s", s.expiry, s.clustered, changeNames(s.changes))
	o := env.Options{Mode: s.mode, Migrations: s.layout.migrations}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(t, path)
	}
	if s.clustered {
		r.cluster = testkit.StartNATSCluster(quietly{t}, leastprivilege.NATS(t, env.Config))
		o.Servers, o.NATSURL, o.JS = r.cluster.Servers[:], r.cluster.BridgeURL(), r.cluster.JetStream(t)
	} else {
		server := testkit.NATS(quietly{t}, leastprivilege.NATS(t, env.Config))
		o.Servers, o.NATSURL, o.JS = []*testkit.NATSServer{server}, server.BridgeURL(), server.JetStream(t)
	}
	r.System, r.servers = env.New(quietly{t}, o), o.Servers
	r.sql("DROP PUBLICATION IF EXISTS tidegate; %s", s.layout.setup)
	r.sql("ALTER TABLE %s ADD attempts int, ADD available_at timestamptz, ADD tenant text DEFAULT 'acme'", s.layout.table)
	r.settings = settings{
		"postgres.url": r.Role.URL, "nats.url": o.NATSURL, "outboxes[].table": s.layout.table, "retention.keep": "1ms",
		"streams[].name": env.Stream, "streams[].max_age": "0", "streams[].replicas": 1,
		"streams[].duplicate_window": "1s", // so that the server hides no repeat
	}
	r.settings.apply(s.layout.settings)
	if s.mode.Polls() {
		r.settings["source.kind"] = "poll"
	} else {
		r.settings["slot.snapshot"] = "publish"
	}
	r.app.start(t.Context(), r.URL, s.layout)
	return r
}

// begin publishes the rows that are old when the first step is taken.
func (r *routine) begin() {
	r.step = "the first start"
	r.writeEvents(streamHolds / 2)
	r.startBridge()
	r.writeEvents(streamHolds)
	r.awaitStored()
	if !r.Mode.Polls() && r.Program.VerifiesOften() {
		r.awaitVerified()
	}
	switch r.expiry {
	case expireByAge:
		r.expireAll()
	case expireByCount:
		r.limitMessages(streamHolds)
	}
}

// awaitVerified waits until the bridge has found rows in the stream. Without that, the absence of an alarm would prove nothing.
func (r *routine) awaitVerified() {
	awaitPage := func(text string) {
		testkit.Eventually(r, timeout, func() bool {
			_, page := r.bridge.Get(r, "/status")
			_, verified, _ := strings.Cut(page, `"verified"`)
			return strings.Contains(verified, text)
		}, "the bridge's verification shows %s", text)
	}
	awaitPage(`"since"`) // a slow start leaves the beginning to the first round
	r.awaitStored()
	awaitPage(`"up_to"`)
}

// newName returns a name that the history has not used.
func (r *routine) newName(prefix string) string {
	r.names++
	return fmt.Sprint(prefix, "_", r.names)
}

func (r *routine) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *routine) tell(format string, args ...any) {
	fmt.Fprintln(&r.story, time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// quietly keeps the logs of dozens of processes out of the output of a failure.
type quietly struct{ testing.TB }

func (quietly) Logf(string, ...any) {}

// keepLogs saves the story of a failure in the folder that LOGS names, or prints it.
func (r *routine) keepLogs() {
	if !r.Failed() {
		return
	}
	dir, name := os.Getenv("LOGS"), filepath.Base(r.Name())
	if dir == "" {
		r.Log(r.story.String())
		return
	}
	r.Logf("failed at %s; repeat it with: make routine SEED=%d STEPS=%s ONLY=%s", r.step, r.seed, os.Getenv("STEPS"), name)
	r.must(os.MkdirAll(dir, 0o755)) // it may create bin, which the user postgres has to enter
	r.must(os.WriteFile(filepath.Join(dir, name+".log"), []byte(r.story.String()), 0o600))
}
