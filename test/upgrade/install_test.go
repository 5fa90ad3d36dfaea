//go:build upgrade

package upgrade_test

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// release is a released commit. The Makefile builds its programs.
type release struct {
	commit    string
	config    string
	oldConfig string      // replaces config for the release's program, if that needs keys which today's refuses
	features  audit.Table // the feature outbox of its migrations
	waiting   string      // the state of rows behind a parked row
	noWait    string      // the flag with which parked retry and discard only leave a request
	subjects  []string    // of its consumer
}

var format1 = release{
	commit: "1e0e163", waiting: "held", noWait: "--no-wait",
	features: audit.Table{Source: source, Name: "public.feature_outbox", ID: "id", Collection: "features", AggregateID: "feature_id", OrderBy: "id"},
	config: `
outboxes:
  - {table: public.outbox}
  - {table: public.serial_outbox, subject: "serial.{aggregate_type}.{aggregate_id}"}
  - {table: public.feature_outbox, kind: feature, feature: {table: public.features}, geometry: wal}
`,
	oldConfig: `
park: {store: postgres, order: hold}
publish: {mode: lanes}
outboxes:
  - {table: public.outbox}
  - {table: public.serial_outbox, subject: "serial.{aggregate_type}.{aggregate_id}"}
  - {table: public.feature_outbox, kind: feature, feature: {table: public.features}, geometry: wal, unannounced: count}
`,
}

var format2 = release{
	commit: "dedcfe5", waiting: "waiting", noWait: "--timeout=0", features: audit.FeatureOutbox(source),
	config: `
outboxes:
  - {table: public.outbox}
  - {table: public.serial_outbox, order_by: id, subject: "serial.{aggregate_type}.{aggregate_id}"}
  - {table: public.feature_outbox, kind: feature, feature: {table: public.features}}
`,
}

// ofFormat3 returns a release since 0.2.0.
func ofFormat3(commit string) release {
	r := format2
	r.commit, r.subjects = commit, []string{partitioned}
	return r
}

// These releases have added to the stored data, and the file named after each opens its fixtures. Other releases need no name here.
var (
	format3     = ofFormat3("8e3129e8")
	release030  = ofFormat3("70b98081")
	release040  = ofFormat3("2b9f8d18")
	release050  = ofFormat3("5b5eae35")
	release060  = ofFormat3("0c85c664")
	release070  = ofFormat3("9bf97ec7")
	release080  = ofFormat3("a3de8b98")
	release090  = ofFormat3("43481b42")
	release0110 = ofFormat3("0fa3493b")
	release0120 = ofFormat3("458fa613")
	release0130 = ofFormat3("656eb568")
)

// since returns a release and all later ones.
func since(t *testing.T, first release) []release {
	t.Helper()
	commits := testkit.Releases(t)
	i := slices.Index(commits, first.commit)
	if i < 0 {
		t.Fatalf("%s is no release", first.commit)
	}
	all := []release{first}
	for _, commit := range commits[i+1:] {
		all = append(all, ofFormat3(commit))
	}
	return all
}

// onlyLast returns the only release that may run beside today's program, or after it.
func onlyLast(t *testing.T) []release { return []release{ofFormat3(testkit.LastRelease(t))} }

// eachRelease runs a parallel subtest for each release, with a slot and with polling.
func eachRelease(t *testing.T, releases []release, test func(t *testing.T, from release, kind string)) {
	for _, from := range releases {
		for _, kind := range []string{"wal", "poll"} {
			t.Run(from.commit+"/"+kind, func(t *testing.T) {
				t.Parallel()
				test(t, from, kind)
			})
		}
	}
}

// handOver runs a parallel subtest for a release and each later one, in which today's program follows that of the release. For the last
// release, it also runs one in which today's comes first.
func handOver(t *testing.T, from release, test func(t *testing.T, first, second *testkit.Program)) {
	for _, r := range since(t, from) {
		t.Run(r.commit+"/upgrade", func(t *testing.T) {
			t.Parallel()
			test(t, r.program(t, "tidegate"), testkit.Binary(t))
		})
	}
	last := testkit.LastRelease(t)
	t.Run(last+"/back", func(t *testing.T) {
		t.Parallel()
		test(t, testkit.Binary(t), testkit.Released(t, last, "tidegate"))
	})
}

func (r release) program(t testing.TB, name string) *testkit.Program {
	t.Helper()
	return testkit.Released(t, r.commit, name)
}

// installation is a system that a release has set up.
type installation struct {
	*system
	from       release
	kind       string   // source.kind
	events     []string // the outboxes of kind event
	old, today *testkit.Program
}

// install lets a release create its tables, and the least privileges for its bridge in PostgreSQL and NATS.
func install(t *testing.T, from release, kind string) *installation {
	t.Helper()
	pg, server := testkit.Postgres(t), testkit.NATS(t, testkit.NATSBridgeUser("permissions: {}"))
	s := &installation{
		system: &system{
			TB: t, url: pg.Database(t), nats: server, js: server.JetStream(t),
			tables: []audit.Table{audit.Outbox(source), serialOutbox, from.features},
		},
		from: from, kind: kind, events: []string{"public.outbox", serialOutbox.Name},
		old: from.program(t, "tidegate"), today: testkit.Binary(t),
	}
	role := leastprivilege.New(t, pg, s.url)
	role.Watch(t, server)
	if from.oldConfig != "" {
		s.configure(kind, role.URL, from.oldConfig)
		s.ownConfigs = map[*testkit.Program]string{s.old: s.config}
	}
	s.configure(kind, role.URL, from.config)
	s.migrate(s.old, "up")
	s.exec(serialTable)
	s.exec("INSERT INTO features (id, geom) SELECT id, ST_SetSRID(ST_MakePoint(13.4, 52.5), 4326) FROM generate_series(0, 9) id")
	s.grant(s.old)
	return s
}

// migrate runs a subcommand of migrate as the owner of the tables.
func (s *installation) migrate(p *testkit.Program, args ...string) {
	s.Helper()
	if code, out := p.Run(s, timeout, testkit.Call{Args: append(append([]string{"migrate"}, args...), "--url", s.url)}); code != 0 {
		s.Fatalf("%s migrate %v: exit code %d:\n%s", p.Path(), args, code, out)
	}
}

// permissions matches the block of the first user in the output of init --nats.
var permissions = regexp.MustCompile(`(?ms)^ {6}permissions: .*?^ {6}}`)

// grant applies the output of a program's init --sql and init --nats.
func (s *installation) grant(p *testkit.Program) {
	s.Helper()
	leastprivilege.RunScript(s, s.url, s.initOutput(p, "--sql"))
	block := permissions.FindString(s.initOutput(p, "--nats"))
	if block == "" {
		s.Fatal("init --nats prints no permissions")
	}
	s.nats.Permit(s, block)
}

func (s *installation) initOutput(p *testkit.Program, flag string) string {
	s.Helper()
	path := filepath.Join(s.TempDir(), "output")
	s.command(p, "init", flag, "--output", path)
	text, err := os.ReadFile(path)
	must(s, err)
	return string(text)
}

// run starts a bridge, and waits until it publishes.
func (s *installation) run(p *testkit.Program) *testkit.Process {
	s.Helper()
	bridge := s.start(p, "run")
	s.awaitActive(bridge)
	return bridge
}

func (s *installation) awaitActive(bridge *testkit.Process) {
	s.Helper()
	bridge.WaitLog(s, timeout, map[string]string{"wal": `"msg":"streaming"`, "poll": `"msg":"polling"`}[s.kind])
}

func (s *installation) lastSequence() uint64 { return s.stream(stream).CachedInfo().State.LastSeq }

// awaitProgress waits until some hundred more messages are stored.
func (s *installation) awaitProgress() {
	s.Helper()
	from := s.lastSequence()
	testkit.Drain(s, timeout, func() int { return int(from) + 301 - int(s.lastSequence()) }, "more messages are stored")
}

func (s *installation) awaitTrue(sql string) {
	s.Helper()
	testkit.Eventually(s, timeout, func() bool { return testkit.Value[bool](s, s.url, sql) }, "%s", sql)
}

// Statements for write. Every fifth round adds rows behind a parked one.
const (
	insertSerial = `INSERT INTO serial_outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', ($1::int + i) % 7, 'changed', jsonb_build_object('n', $1) FROM generate_series(1, 3) i`
	waitingRow    = ` (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', '` + retried + `', 'changed', jsonb_build_object('n', $1::int) WHERE $1 % 5 = 0`
	insertWaiting = `WITH other AS (INSERT INTO outbox` + waitingRow + `) INSERT INTO serial_outbox` + waitingRow
	moveFeature   = `UPDATE features SET geom = ST_Translate(geom, 0.002, 0), version = version + 1 WHERE id = $1::int % 10`
	announceMove  = `WITH moved AS (` + moveFeature + ` RETURNING id, version)
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, version, 'changed' FROM moved`
)

// write acts as the application until end is called. It writes to both outboxes of events, and repeats more statements with the number of
// the round as $1. None of them may fail, also during a migration.
func (s *installation) write(more ...string) (end func()) {
	writer, conn := load.Write(s, s.url, 30, 1), testkit.Connect(s, s.url)
	stop := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() {
		tick := time.Tick(40 * time.Millisecond)
		for round := 0; ; round++ {
			select {
			case <-stop:
				return
			case <-tick:
			}
			for _, sql := range append([]string{insertSerial, insertWaiting}, more...) {
				if _, err := conn.Exec(context.Background(), sql, round); err != nil {
					s.Errorf("the application's statement failed: %v\n%s", err, sql)
					return
				}
			}
		}
	})
	end = sync.OnceFunc(func() {
		close(stop)
		done.Wait()
		writer.End()
	})
	s.Cleanup(end)
	return end
}

// finish checks the stream after the application has ended: first without the bridge's code, then with verify.
func (s *installation) finish() {
	s.Helper()
	s.awaitAll("stream", s.messages)
	for _, table := range s.events {
		s.checkLateBodies(table)
	}
	last := s.lastSequence()
	s.command(s.today, "verify", "--all")
	s.command(s.today, "verify", "--all", "--repair")
	if now := s.lastSequence(); now != last {
		s.Errorf("%d more messages were stored after the stream was complete", now-last)
	}
	if left := s.listed(s.today, "parked,waiting"); len(left) > 0 {
		s.Errorf("still parked or waiting: %v", left)
	}
}
