package chaos_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const config = `
source: {name: app, kind: %s}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 2s, max_age: 1h, replicas: %d}]
outboxes: [%s]
`

// The ledger has every committed row that is to be published. Rows are born old, so maintain deletes each as early as it may.
const setup = `
ALTER TABLE outbox ALTER created_at SET DEFAULT now() - interval '30 days';
CREATE TABLE ledger AS SELECT id, seq, aggregate_type, aggregate_id FROM outbox;
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN INSERT INTO ledger VALUES (NEW.id, NEW.seq, NEW.aggregate_type, NEW.aggregate_id); RETURN NULL; END';
CREATE TRIGGER record AFTER INSERT ON outbox FOR EACH ROW WHEN (NEW.event_type <> '` + hopeless + `') EXECUTE FUNCTION record();
` + appliedTable

const appliedTable = "CREATE TABLE applied (n bigserial, id text, aggregate_type text, aggregate_id text, subject text);"

// system is everything that runs. Only the test's goroutine changes it.
type system struct {
	*env.System
	variant
	t            testing.TB
	servers      []*testkit.NATSServer
	entries      []*testkit.NATSServer // those that clients connect to
	bridges      [2]*bridge
	maintain     *testkit.Process // nil if polling deletes the rows
	inbox        inbox.Config
	handler      func(context.Context, pgx.Tx, *inbox.Event) error
	stopConsumer func()
	instances    []*instance // of the shared profile, in place of that inbox
	// editing keeps a kill from interrupting a change of the stream's settings. nats-server writes them and their checksum to two
	// files, and does not load a stream if they disagree.
	editing sync.Mutex

	domain, pooled, passwordFile string // of the hosted profile
}

// bridge is an instance with links of its own.
type bridge struct {
	*testkit.Process
	name     string
	call     testkit.Call
	pg, nats []*testkit.Proxy
	killed   bool
}

func shortTimeouts() []testkit.PGOption {
	return []testkit.PGOption{
		testkit.Conf("wal_sender_timeout", "5s"),     // so that a standby takes over within a fault
		testkit.Conf("authentication_timeout", "5s"), // even an immediate shutdown waits for a login that began during it
	}
}

// syncs makes nats-server sync every write if SYNC is set. The bridge then sends a backlog in batches of many aggregates.
func syncs() []testkit.NATSOption {
	if os.Getenv("SYNC") == "" {
		return nil
	}
	return []testkit.NATSOption{testkit.NATSSyncAlways()}
}

func newSystem(t *testing.T, v variant) *system {
	s := &system{t: t, variant: v, inbox: inbox.Config{Stream: env.Stream}, handler: record}
	outbox := "{table: public.outbox}"
	if v.shared {
		outbox = fmt.Sprintf("{table: public.outbox, subject: %q}", sharedSubject)
	}
	o := env.Options{Config: fmt.Sprintf(config, v.kind, v.replicas(), outbox), Setup: setup, Table: audit.Outbox(env.Source)}
	if v.mapped {
		o = v.mappedOptions()
	}
	if v.due {
		o.Config, o.Setup = fmt.Sprintf(config, v.kind, v.replicas(), "{table: public.outbox, due: due_at}"), dueSetup
	}
	o.Table.From = "public.ledger"
	o.Postgres, o.NATS = shortTimeouts(), syncs()
	if v.kind == "poll" {
		o.Config += "poll: {published: " + v.published() + "}\n"
	}
	then := func() { s.entries = s.servers }
	if v.hosted {
		then = s.host(&o)
	} else if v.replicas() > 1 {
		c := testkit.StartNATSCluster(t, append(syncs(), leastprivilege.NATS(t, o.Config))...)
		o.NATSURL, o.AdminURL, o.JS, o.Servers = c.BridgeURL(), c.URL(), c.JetStream(t), c.Servers[:]
	}
	if s.System, s.servers = env.New(t, o), o.Servers; s.NATS != nil {
		s.servers = []*testkit.NATSServer{s.NATS}
	}
	then()
	for i := range s.bridges {
		s.bridges[i] = s.newBridge(fmt.Sprint("bridge ", i), o.Config)
		s.launch(s.bridges[i])
		s.bridges[i].WaitReady(t, patience)
	}
	if v.keepsRows() {
		s.maintain = s.start("maintain", testkit.Call{
			Args: []string{"maintain", "--every", "2s"}, Config: s.Config + "retention: {keep: 48h}\n", Env: map[string]string{"TIDEGATE_POSTGRES_URL": s.Owner},
		})
	}
	if v.shared {
		s.share()
	} else {
		s.consume()
	}
	return s
}

func (s *system) newBridge(name, template string) *bridge {
	link, pgURL := testkit.ProxyURL(s.t, s.Role.URL)
	b := &bridge{name: name, call: testkit.Call{Args: []string{"run"}}, pg: []*testkit.Proxy{link}}
	if s.hosted {
		b.call.Env = map[string]string{"TIDEGATE_POSTGRES_PASSWORD_FILE": s.passwordFile}
		if s.kind == "wal" {
			b.call.Env["TIDEGATE_POSTGRES_REPLICATION_URL"] = pgURL
		}
		link, pgURL = testkit.ProxyURL(s.t, s.pooled)
		b.pg = append(b.pg, link)
	}
	var urls []string
	for _, server := range s.entries {
		link, url := testkit.ProxyURL(s.t, server.BridgeURL())
		b.nats, urls = append(b.nats, link), append(urls, url)
	}
	b.call.Config = testkit.ConfigText(s.t, template, map[string]string{"PG": pgURL, "NATS": strings.Join(urls, ",")})
	return b
}

func (s *system) launch(b *bridge) {
	b.Process, b.killed = s.start(b.name, b.call), false
}

// start starts tidegate.
func (s *system) start(name string, call testkit.Call) *testkit.Process {
	return s.keepLog(name, s.Program.Start(s.t, call))
}

// keepLog saves the whole output of a process in the folder that LOGS names, if the run fails.
func (s *system) keepLog(name string, p *testkit.Process) *testkit.Process {
	s.keep(fmt.Sprintf("%s-%d", strings.ReplaceAll(name, " ", ""), p.PID()), p.Log)
	return p
}

// keep does the same as keepLog for any text.
func (s *system) keep(name string, text func() string) {
	s.t.Cleanup(func() {
		if dir := os.Getenv("LOGS"); dir != "" && s.t.Failed() {
			file := fmt.Sprintf("%s-%s.log", s.variant.name(), name)
			s.check(os.MkdirAll(dir, 0o755)) // it may create bin, which the user postgres has to enter
			s.check(os.WriteFile(filepath.Join(dir, file), []byte(text()), 0o600))
		}
	})
}

// pass lets the load continue for a while. No fault here is a reason for a process to exit.
func (s *system) pass(d time.Duration) {
	<-time.After(d)
	for _, b := range s.bridges {
		if b != nil && !b.killed && !b.Running() {
			s.t.Fatalf("%s has exited", b.name)
		}
	}
	for _, i := range s.instances {
		if !i.away && !i.Running() {
			s.t.Fatalf("%s has exited", i.name)
		}
	}
	if s.maintain != nil && !s.maintain.Running() {
		s.t.Fatal("maintain has exited")
	}
}

func (s *system) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
