package docs_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// consumeDirectly is an application that reads from NATS itself. Its durable consumer gets an event only when it has acknowledged the one before.
// The test fails unless it gets so many events that the bodies are enough.
func (w *week) consumeDirectly(enough func(bodies []string) bool) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), testkit.Patience(time.Minute))
	defer cancel()

	js := w.connectAsConsumer()
	defer js.Conn().Close()
	consumer, err := js.CreateOrUpdateConsumer(ctx, "OUTBOX", jetstream.ConsumerConfig{Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 1})
	if err != nil {
		w.t.Fatalf("create a durable consumer: %v", err)
	}

	// A request can get lost before all servers know the consumer. The client repeats it when a heartbeat is missing.
	messages, err := consumer.Messages(jetstream.PullExpiry(time.Second), jetstream.WithMessagesErrOnMissingHeartbeat(false))
	if err != nil {
		w.t.Fatal(err)
	}
	defer messages.Stop()

	var bodies []string
	for !enough(bodies) {
		message, err := messages.Next(jetstream.NextContext(ctx))
		if err == nil {
			err = message.DoubleAck(ctx)
		}
		if err != nil {
			w.t.Fatalf("after %d acknowledged events: %v (%v)", len(bodies), err, js.Conn().LastError())
		}
		bodies = append(bodies, string(message.Data()))
	}
}

func (w *week) connectAsConsumer() jetstream.JetStream {
	w.t.Helper()
	login := nats.UserInfo(natsuser.Consumer, w.nats.secret(natsuser.Consumer))
	if w.nats.OperatorMode {
		login = nats.UserCredentials(w.secretFile(natsuser.Consumer))
	}
	conn, err := nats.Connect(w.nats.url, login, nats.Timeout(time.Minute))
	if err != nil {
		w.t.Fatal(err)
	}

	js, err := jetstream.New(conn)
	if w.nats.domain != "" {
		js, err = jetstream.NewWithDomain(conn, w.nats.domain)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return js
}

func (w *week) acknowledgeFirstEvents() {
	const rows = 12
	w.consumeDirectly(func(bodies []string) bool { return len(bodies) == rows })
}

// rotateNATSCredentials replaces the secrets of the bridge, the monitor and deliver in their files. None of them is restarted.
func (w *week) rotateNATSCredentials() {
	old := w.secretFile("old")
	w.save(old, w.nats.secret(natsuser.Bridge))

	w.nats.renew()
	w.handOutSecrets()
	w.nats.announce()

	withOld := w.startWith(w.nats.login(natsuser.Bridge, old), "tidegate parked")
	if code := withOld.Wait(w.t, time.Minute); code != exitcode.NATS {
		w.t.Errorf("with the old credentials, a command ends with %d:\n%s", code, withOld.Log())
	}

	w.write("0")
	w.awaitDelivery()
	for command, p := range w.running {
		if !p.Running() {
			w.t.Errorf("%s has ended:\n%s", command, p.Log())
		}
	}
}

// seeConsumerFallBehind stops deliver. To count what that has not read, tidegate consumers reads the stream.
func (w *week) seeConsumerFallBehind() {
	w.stop("deliver")
	w.write("0")
	sixBehind := regexp.MustCompile(`(?m)^shipping +deliver +OUTBOX +\w+ +6 +\d`)
	testkit.Eventually(w.t, time.Minute, func() bool {
		w.try("tidegate consumers")
		return sixBehind.MatchString(w.printed)
	}, "deliver is six events behind, and their age is known")
}

// addTable follows "Add a table" in tables.md. A source that polls can publish no table, and gets another outbox.
// Either has subjects that the bridge's user may not publish to so far.
func (w *week) addTable() {
	table := "CREATE TABLE piers (id serial PRIMARY KEY, name text)"
	insert := "INSERT INTO piers (name) VALUES ('%s')"
	if w.hasSlot() {
		w.do("echo 'tables: [{table: public.piers, columns: [name]}]' >> tidegate.yaml")
	} else {
		table = "CREATE TABLE piers (seq bigserial, LIKE outbox INCLUDING DEFAULTS, PRIMARY KEY (id))"
		insert = `INSERT INTO piers (aggregate_type, aggregate_id, event_type, payload) VALUES ('pier', '1', 'Built', '{"name": "%s"}')`
		if err := w.addKey("outboxes", "- {table: public.piers, kind: event, subject: 'piers.{aggregate_id}'}"); err != nil {
			w.t.Fatal(err)
		}
	}
	w.provide("SET LOCAL ROLE " + w.owner + ";" + table + ";" + fmt.Sprintf(insert, "old pier"))

	before := w.nats.users
	w.do(w.grants)
	if w.nats.users == before {
		w.t.Error("the table needs no new permission")
	}
	w.stop("run")
	w.do("tidegate run")
	w.provide(fmt.Sprintf(insert, "new pier"))

	w.consumeDirectly(func(bodies []string) bool {
		all := strings.Join(bodies, "\n")
		return strings.Contains(all, "old pier") && strings.Contains(all, "new pier")
	})
	w.do("tidegate doctor")
}
