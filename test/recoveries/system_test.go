package recoveries_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const (
	// duplicateWindow is short, so that the server does not hide a row that is published twice.
	duplicateWindow = time.Second
	maxAge          = 7 * 24 * time.Hour
	// consumer is the name of the work queue's consumer.
	consumer = "worker"
)

// system is the installation of one run.
type system struct {
	*testing.T
	*env.System
	variant
	record

	pair            pair
	order           [2]incident
	random          *rand.Rand
	main            outbox
	bridge          *testkit.Process
	natsCopy        string // the backup of NATS
	pushesOut       bool   // messages expire because the stream is limited by number
	bucketsRestored bool   // NATS was restored as a whole

	story []string // what has happened, for the log of a failure
}

func newSystem(t *testing.T, p pair, seed uint64) *system {
	s := &system{T: t, pair: p, random: p.random(seed), main: plainOutbox}
	s.variant, s.order = p.variant(s.random), p.order(s.random)
	s.pushesOut = p.has(streamExpired) && !s.workQueue && s.order[0].name != streamExpired
	if dir := os.Getenv("LOGS"); dir != "" {
		s.must(os.RemoveAll(filepath.Join(dir, p.name())))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat it with: make recoveries SEED=%d ONLY=%s", seed, p.name())
		}
		s.keep("story", strings.Join(s.story, "\n")+"\n")
	})
	s.tell("seed %d: %s, then %s; %+v", seed, s.order[0].name, s.order[1].name, s.variant)
	t.Log(s.story[0])

	s.System = env.New(t, s.options())
	port, err := pgcluster.FreePort()
	s.must(err)
	s.Env = map[string]string{"TIDEGATE_HTTP_LISTEN": fmt.Sprint("127.0.0.1:", port)}
	if !s.leastRights {
		s.Env["TIDEGATE_POSTGRES_URL"], s.Env["TIDEGATE_NATS_URL"] = s.URL, s.Admin
	}
	s.createStream()
	return s
}

func (s *system) options() env.Options {
	var setup, tables string
	if s.mapped {
		s.main, setup = mappedOutbox(s.undated)
	}
	entry := "table: " + s.main.name + s.main.mapping
	if s.rowsDeleted {
		entry += ", rows: deleted"
	}
	if s.mapped && s.mode == env.Mark {
		entry += ", published: sent_at"
	}
	outboxes := "{" + entry + "}"
	if s.quietOutbox {
		setup, outboxes = setup+quietSetup, outboxes+", {table: "+quietOutbox.name+"}"
	}
	if s.table {
		setup, tables = setup+piersSetup, "tables: [{table: "+piers+", columns: [version]}]\n"
	}
	return env.Options{Mode: s.mode, Setup: setup, Config: fmt.Sprintf(`
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: %s}]
outboxes: [%s]
%s`, duplicateWindow, outboxes, tables)}
}

func (s *system) createStream() {
	config := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: duplicateWindow, MaxAge: maxAge}
	if s.pushesOut {
		config.MaxMsgs = streamHolds
	}
	if !s.workQueue {
		s.NATS.Stream(s, config)
		return
	}
	config.Retention, config.Discard = jetstream.WorkQueuePolicy, jetstream.DiscardNew
	_, err := s.NATS.Stream(s, config).CreateConsumer(s.Context(), jetstream.ConsumerConfig{Durable: consumer})
	s.must(err)
}

// The phases of a run.
const (
	beforeBackup = iota + 1
	afterBackup
	duringOutage
)

// workNormally publishes rows before and after the backups. The backups are taken while some rows wait.
func (s *system) workNormally() {
	s.startBridge()
	if !s.mode.Polls() {
		s.bridge.WaitLog(s, timeout, "initial copy complete")
	}
	s.writeAndPublish(beforeBackup)
	if s.pair.has(postgresRestored) || s.pair.has(streamRestored) {
		s.stopBridge()
		s.write(s.main, 2, ordinary)
		s.backUp()
		s.startBridge()
	}
	s.writeAndPublish(afterBackup)
	s.stopBridge()
}

func (s *system) writeAndPublish(phase int) {
	if s.quietOutbox && phase == beforeBackup {
		s.write(quietOutbox, 3, ordinary)
	}
	if s.parkIn == phase {
		s.write(s.main, 1, unpublishable)
	}
	s.write(s.main, 6, ordinary)
	s.editTable()
	s.awaitPublished()
	s.consume()
}

func (s *system) backUp() {
	if s.pair.has(postgresRestored) {
		s.PG.Backup(s)
		s.markBackup()
	}
	if s.pair.has(streamRestored) {
		s.natsCopy = s.NATS.Backup(s)
		s.reconnect()
	}
	s.tell("backup")
}

// sufferOutage causes the incidents while no bridge runs. The application writes before, between and after them.
func (s *system) sufferOutage() {
	if first := s.order[0]; first.name == streamExpired && !s.workQueue {
		s.expireUnderBridge()
	}
	for _, i := range s.order {
		s.writeDuringOutage()
		s.tell("incident: %s", i.name)
		i.cause(s)
	}
	if s.parkIn == duringOutage {
		s.write(s.main, 1, unpublishable)
	}
	s.writeDuringOutage()
	if s.deletes {
		s.deleteSome()
	}
}

func (s *system) writeDuringOutage() {
	if s.backdates {
		s.write(s.main, 1, backdated)
	}
	s.write(s.main, 3, ordinary)
	if s.quietOutbox {
		s.write(quietOutbox, 1, ordinary)
	}
	s.editTable()
}

func (s *system) startBridge() {
	s.tell("tidegate run")
	s.bridge = s.Launch(s)
	p := s.bridge
	s.Cleanup(func() { s.keep(fmt.Sprint("run-", p.PID()), p.Log()) })
	s.AwaitActive(s, p)
}

func (s *system) stopBridge() {
	env.Stop(s, s.bridge)
	s.awaitSessionsEnded()
	s.observe()
	s.tell("the bridge has stopped")
}

// awaitSessionsEnded waits until PostgreSQL has noticed that a process has ended.
func (s *system) awaitSessionsEnded() {
	testkit.Eventually(s, timeout, func() bool {
		return testkit.Value[bool](s, s.URL, "SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name LIKE 'tidegate%' OR backend_type = 'walsender'")
	}, "the sessions of tidegate have ended")
}

// reconnect replaces the test's connection after a restart of NATS.
func (s *system) reconnect() {
	s.JS.Conn().Close()
	s.JS = s.NATS.JetStream(s)
}

func (s *system) tell(format string, args ...any) {
	s.story = append(s.story, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// keep saves a log in the folder that LOGS names, if the run has failed. Without such a folder it prints the story.
func (s *system) keep(name, text string) {
	dir := os.Getenv("LOGS")
	switch {
	case !s.Failed():
	case dir != "":
		dir = filepath.Join(dir, s.pair.name())
		s.must(os.MkdirAll(dir, 0o755)) // it may create bin, which the user postgres has to enter
		s.must(os.WriteFile(filepath.Join(dir, name+".log"), []byte(text), 0o600))
	case name == "story":
		s.Log(text)
	}
}

func (s *system) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
