package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// operatorMode follows the section of security.md on operator mode, in a shell that has the real nsc.
type operatorMode struct {
	*shell
	server            *testkit.NATSServer
	section, database string
}

func TestOperatorModeWorksAsDocumented(t *testing.T) {
	t.Parallel()
	m := newOperatorMode(t)
	m.configure("", "")
	m.follow("Set the users up.")
	m.configure(submatch("(?s)```yaml\n(.*?)```", m.section), "")
	bridge := m.start("exec tidegate run")
	m.expectEvent("outbox", "first")
	m.follow("Log in.")

	bridge.Signal(t, syscall.SIGTERM)
	bridge.Wait(t, time.Minute)
	testkit.Exec(t, m.database, "CREATE TABLE later (LIKE outbox INCLUDING ALL); ALTER PUBLICATION tidegate ADD TABLE later")
	m.configure(submatch("(?s)```yaml\n(.*?)```", m.section), `, {table: public.later, kind: event, subject: "later.{aggregate_id}"}`)
	m.want("tidegate doctor", 3, `nsc edit user`)
	m.follow("Add permissions.")
	bridge = m.start("exec tidegate run")
	m.expectEvent("later", "added")

	m.want("cp tidegate.creds old.creds", 0, "")
	m.follow("Rotate or revoke credentials.")
	m.expectEvent("outbox", "rotated")
	if conn, err := nats.Connect(m.server.BareURL(), m.login("old.creds")); err == nil {
		conn.Close()
		t.Error("the old credentials still work")
	}
	if !bridge.Running() {
		t.Error("the bridge has ended")
	}
}

func newOperatorMode(t *testing.T) *operatorMode {
	t.Helper()
	operator := testkit.NewNATSOperator(t)
	m := &operatorMode{shell: newShell(t), server: testkit.NATS(t, testkit.NATSTrusts(t, operator)), database: testkit.Postgres(t).PlainDatabase(t)}
	m.env = append(operator.Env(), "PATH="+m.dir+":"+operator.NSCFolder()+":"+os.Getenv("PATH"))
	if _, err := migrations.Up(t.Context(), m.database, migrations.Options{}); err != nil {
		t.Fatal(err)
	}

	section := submatch(`(?s)\n### Operator mode\n(.*?)\n### `, read(t, "security.md"))
	m.section = strings.ReplaceAll(section, "nats.example:4222", m.server.Address())
	return m
}

// configure writes tidegate.yaml, with a section for NATS and further outboxes.
func (m *operatorMode) configure(natsSection, outboxes string) {
	text := "source: {name: app}\npostgres: {url: '" + m.database + "'}\nslot: {name: tidegate, publication: tidegate, snapshot: publish}\n" +
		"outboxes: [{table: public.outbox, kind: event}" + outboxes + "]\n" + natsSection
	if err := os.WriteFile(filepath.Join(m.dir, "tidegate.yaml"), []byte(text), 0o600); err != nil {
		m.t.Fatal(err)
	}
}

// follow runs the commands between a paragraph that begins in bold and the next such paragraph.
func (m *operatorMode) follow(bold string) {
	m.t.Helper()
	_, part, _ := strings.Cut(m.section, "\n**"+bold+"**")
	part, _, _ = strings.Cut(part, "\n**")

	commands := regexp.MustCompile(`(?m)^\$ (.*)`).FindAllStringSubmatch(part, -1)
	if len(commands) == 0 {
		m.t.Fatalf("no commands follow %q", bold)
	}
	for _, command := range commands {
		m.want(command[1], 0, "")
	}
}

func (m *operatorMode) login(creds string) nats.Option {
	return nats.UserCredentials(filepath.Join(m.dir, creds))
}

// expectEvent inserts an event. The consumer's user must get it next, and acknowledge it.
func (m *operatorMode) expectEvent(table, aggregate string) {
	t := m.t
	t.Helper()
	testkit.Exec(t, m.database, "INSERT INTO "+table+" (aggregate_type, aggregate_id, event_type) VALUES ('order', '"+aggregate+"', 'Placed')")

	js := m.server.JetStream(t, m.login("consumer.creds"))
	var consumer jetstream.Consumer
	testkit.Eventually(t, time.Minute, func() bool {
		var err error
		consumer, err = js.CreateOrUpdateConsumer(t.Context(), "OUTBOX", jetstream.ConsumerConfig{Durable: "town", MaxAckPending: 1})
		return err == nil
	}, "the bridge has created the stream, and the consumer's user may read it")

	message, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
	if err != nil {
		t.Fatalf("event %s: %v", aggregate, err)
	}
	if err := message.DoubleAck(t.Context()); err != nil || !strings.HasSuffix(message.Subject(), "."+aggregate) {
		t.Fatalf("event %s: got %s, and its acknowledgement ends with %v", aggregate, message.Subject(), err)
	}
}
