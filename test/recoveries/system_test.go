package recoveries_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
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
	consumer  = "worker"
	listenEnv = "TIDEGATE_HTTP_LISTEN"
)

// system is the installation of one run.
type system struct {
	testing.TB
	*env.System
	variant
	record

	history         history
	order           []incident
	random          *rand.Rand
	main            outbox
	app             application
	bridges         supervisor
	limit           limit
	standby         *testkit.PG
	formerPrimary   *testkit.PG
	natsCopy        string // the backup of NATS
	pushesOut       bool   // messages expire because the stream is limited by number
	bucketsRestored bool   // NATS was restored as a whole
	witnessed       bool   // after the incidents, something outside the stream showed how far it had got

	telling sync.Mutex
	story   []string // what has happened, for the log of a failure
}

// newSystem starts the servers. The caller closes the system.
func newSystem(t *testing.T, h history, seed uint64) *system {
	s := &system{TB: t, history: h, random: h.random(seed), main: plainOutbox}
	s.variant, s.order = h.variant(s.random), h.order(s.random)
	s.pushesOut = h.has(streamExpired) && !s.workQueue && s.order[0].name != streamExpired
	if dir := os.Getenv("LOGS"); dir != "" {
		s.must(os.RemoveAll(filepath.Join(dir, h.name)))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat it with: make recoveries SEED=%d ONLY=%s", seed, h.name)
		}
		s.keep("story", strings.Join(s.story, "\n")+"\n")
	})
	s.tell("seed %d: [%s]; %+v", seed, names(s.order, ", then "), s.variant)
	t.Log(s.story[0])

	s.System = env.New(t, s.options())
	port, err := pgcluster.FreePort()
	s.must(err)
	s.Env = map[string]string{listenEnv: fmt.Sprint("127.0.0.1:", port)}
	s.app.main, s.app.rowsDeleted, s.app.url = s.main, s.rowsDeleted, s.URL
	if !s.leastRights {
		s.Config = strings.NewReplacer(s.Role.URL, s.URL, s.NATS.BridgeURL(), s.Admin).Replace(s.Config)
	}
	s.createStream()
	if len(s.order) > 0 && s.order[0].name == postgresFailedOver {
		s.addStandby()
	}
	return s
}

// close ends the application and the supervisor, which must not outlive the servers.
func (s *system) close() {
	if s.app.stop != nil {
		s.app.stop()
	}
	s.app.disconnect(s.Context())
	s.endBridges(syscall.SIGKILL)
	var logs strings.Builder
	for _, p := range s.bridges.processes() {
		fmt.Fprintf(&logs, "bridge %d\n%s\n", p.PID(), p.Log())
	}
	s.keep("bridges", logs.String())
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
	o := env.Options{Mode: s.mode, Setup: setup, Config: fmt.Sprintf(`
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: %s}]
outboxes: [%s]
%s`, duplicateWindow, outboxes, tables+s.slotKeys())}
	if path := os.Getenv("PROGRAM"); path != "" {
		o.Program = testkit.ProgramAt(s, path)
	}
	if s.overtaken {
		o.NATS = []testkit.NATSOption{testkit.NATSMaxRequestBatch(readBatch)}
		o.Through = s.throughLimit
	}
	return o
}

func (s *system) createStream() {
	config := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: duplicateWindow, MaxAge: maxAge}
	if s.pushesOut || s.overtaken {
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
	if s.skipped {
		s.writeSkippedRows()
	}
	s.startActive()
	if !s.mode.Polls() {
		testkit.Eventually(s, timeout, s.hasFinishedFirstStart, "the first start is complete")
	}

	if s.accepted {
		s.publishOldRows()
		s.acceptLoss()
		s.startActive()
	}
	if s.overtaken {
		s.publishOldRows()
		s.startActive()
	}

	s.app.start(s.Context(), s.pace)
	s.writeAndPublish(beforeBackup)
	if s.history.has(postgresRestored) || s.history.has(streamRestored) {
		s.stopBridges(syscall.SIGTERM)
		s.write(s.main, 2, ordinary)
		s.backUp()
		s.startActive()
	}
	s.writeAndPublish(afterBackup)
	if s.gapFirst {
		s.awaitVerified()
	}
}

func (s *system) writeAndPublish(phase int) {
	if s.quietOutbox && !s.staysQuiet && phase == beforeBackup {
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
	if s.history.has(postgresRestored) {
		s.holdApplication(func() {
			s.PG.Backup(s)
			s.markBackup()
		})
	}
	if s.history.has(streamRestored) {
		s.natsCopy = s.NATS.Backup(s)
		s.reconnect()
	}
	s.tell("backup")
}

// sufferOutage causes the incidents. The application writes before, between and after them, and the supervisor restarts the bridges.
func (s *system) sufferOutage() {
	if first := s.order[0]; first.name == streamExpired && !s.workQueue {
		s.expireUnderBridge()
	}
	if !s.supervised {
		s.stopBridges(syscall.SIGTERM)
	}
	s.app.editTable(s.table)
	for _, i := range s.order {
		s.writeDuringOutage()
		s.strike(i)
		s.awaitReaction()
	}
	if s.parkIn == duringOutage {
		s.write(s.main, 1, unpublishable)
	}
	s.writeDuringOutage()
	if s.deletes {
		s.deleteSome()
	}
}

// strike causes an incident, with the bridges in one of the conditions that it can meet.
func (s *system) strike(i incident) {
	if i.name == postgresFailedOver {
		s.prepareFailover()
	}
	meets := i.meets[s.random.IntN(len(i.meets))]
	cause := func() {
		s.tell("incident: %s, with the bridges %s", i.name, meets)
		s.struckAt = cmp.Or(s.struckAt, time.Now())
		i.cause(s)
		s.witnessed = s.hasWitness()
		s.markUnrecorded()
	}
	switch meets {
	case running:
		cause()
	case frozen:
		s.freezeBridges(cause)
	case killed, stopped:
		s.stopBridges(map[condition]syscall.Signal{killed: syscall.SIGKILL, stopped: syscall.SIGTERM}[meets])
		s.writeDuringOutage()
		cause()
	}
}

func (s *system) resumeSupervision() {
	if s.supervised {
		s.startBridges()
	}
}

// patience is how long a history waits for the bridges to react to an incident. It exceeds the lease of a poller.
const patience = 20 * time.Second

// awaitReaction lets supervised bridges meet what has happened, until they publish a new row or each has ended. Bridges that do neither are no fault here.
func (s *system) awaitReaction() {
	if !s.supervised {
		return
	}
	exits, end := s.bridges.exits(), time.Now().Add(patience)
	s.startBridges()
	next := s.write(s.main, 1, ordinary)
	testkit.Eventually(s, 2*timeout, func() bool {
		s.observe()
		return len(next.messages) > 0 || s.bridges.exits() >= exits+s.replicas || time.Now().After(end)
	}, "the stream can be read")
}

func (s *system) writeDuringOutage() {
	if s.backdates {
		s.write(s.main, 1, backdated)
	}
	s.write(s.main, 3, ordinary)
	if s.quietOutbox && !s.staysQuiet {
		s.write(quietOutbox, 1, ordinary)
	}
	s.editTable()
}

// reconnect replaces the test's connection after a restart of NATS.
func (s *system) reconnect() {
	s.JS.Conn().Close()
	s.JS = s.NATS.JetStream(s)
}

func (s *system) tell(format string, args ...any) {
	s.telling.Lock()
	defer s.telling.Unlock()
	s.story = append(s.story, time.Now().UTC().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// keep saves a log in the folder that LOGS names, if the run has failed. Without such a folder it prints the story.
func (s *system) keep(name, text string) {
	dir := os.Getenv("LOGS")
	switch {
	case !s.Failed():
	case dir != "":
		dir = filepath.Join(dir, s.history.name)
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
