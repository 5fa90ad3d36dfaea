package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// withOptionalUsers does what a script for nsc says to add the consumer and the administrator.
func withOptionalUsers(script string) string {
	return regexp.MustCompile(`(?m)^##`).ReplaceAllString(script, "")
}

// printScript returns the script for nsc. Each outbox has a subject of its own.
func printScript(t *testing.T, outboxes int) string {
	t.Helper()
	config := "source: {name: app}\npostgres: {url: 'postgres://localhost/app'}\noutboxes:\n"
	for i := range outboxes {
		config += fmt.Sprintf("  - {table: t%[1]d.outbox, subject: 'tenant%[1]d.{aggregate_id}'}\n", i)
	}
	code, script := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"init", "--nats", "--format", "nsc"}, Config: config})
	if code != 0 {
		t.Fatalf("init --nats ends with %d:\n%s", code, script)
	}
	return script
}

// mayPublish reports whether the server takes a message from the user of a .creds file.
func mayPublish(t *testing.T, server *testkit.NATSServer, creds, subject string) bool {
	t.Helper()
	conn := server.Connect(t, nats.UserCredentials(creds), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	defer conn.Close()
	if err := errors.Join(conn.Publish(subject, nil), conn.Flush()); err != nil {
		t.Fatal(err)
	}
	return conn.LastError() == nil
}

func TestScriptForNSCBringsAReleasedAccountUpToDate(t *testing.T) {
	t.Parallel()
	operator := testkit.NewNATSOperator(t, "--js-tier=1", "--js-disk-storage=1g")
	operator.Script(t, withOptionalUsers(releasedUsers(t, "0fa3493b.nsc"))+`
		nsc add user --name other
		nsc edit account --disallow-bearer --wildcard-exports=false --conns 77 --deny-pub own.rule`)
	server := testkit.NATS(t, testkit.NATSTrusts(t, operator))
	server.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	oldCreds := filepath.Join(t.TempDir(), "old.creds")
	operator.NSC(t, "generate", "creds", "--name", natsuser.Bridge, "--output-file", oldCreds)

	settings := func() string {
		return operator.Script(t, "for f in disallow_bearer wildcards conn tiered_limits; do nsc describe account --field nats.limits.$f; done")
	}
	before, script := settings(), printScript(t, 1)
	operator.Script(t, script)
	operator.Script(t, script)
	operator.Push(t, server)
	if after := settings(); after != before {
		t.Errorf("the account's settings were\n%sand are\n%s", before, after)
	}

	for _, c := range []struct {
		creds, subject string
		want           bool
	}{
		{oldCreds, "outbox.order.1", true},
		{oldCreds, "tenant0.1", false},
		{operator.CredsFile(natsuser.Bridge), "tenant0.1", true},
		{operator.CredsFile(natsuser.Bridge), "outbox.order.1", true}, // another configuration may need it
		{operator.CredsFile(natsuser.Operator), "tenant0.1", false},
		{operator.CredsFile(natsuser.Consumer), "tenant0.1", false},
		{operator.CredsFile(natsuser.Consumer), "$JS.ACK.OUTBOX.town.1.1.1.1.0", true},
		{operator.CredsFile("other"), "tenant0.1", false},
		{operator.CredsFile("other"), "own.rule", false},
		{operator.CredsFile("other"), "free", true},
	} {
		if got := mayPublish(t, server, c.creds, c.subject); got != c.want {
			t.Errorf("%s may publish to %s: %t", filepath.Base(c.creds), c.subject, got)
		}
	}
}

func TestScriptForNSCWarnsBeforeTheLoginIsTooLong(t *testing.T) {
	t.Parallel()
	operator := testkit.NewNATSOperator(t)
	// Since nats-server 2.15.4, a login may exceed this limit unless it is below the default.
	server := testkit.NATS(t, testkit.NATSTrusts(t, operator), testkit.NATSConf("max_control_line: 4095"))

	for _, c := range []struct {
		outboxes int
		fits     bool
	}{{70, true}, {110, false}} {
		warned := strings.Contains(operator.Script(t, printScript(t, c.outboxes)), "max_control_line")
		conn, err := nats.Connect(server.BareURL(), nats.UserCredentials(operator.CredsFile(natsuser.Bridge)))
		conn.Close()
		if warned == c.fits || (err == nil) != c.fits {
			t.Errorf("with %d outboxes, the script warns: %t. The login: %v", c.outboxes, warned, err)
		}
		if err != nil && natsfault.Of(err) != natsfault.LongLogin {
			t.Errorf("%v is taken for %q", err, natsfault.Of(err))
		}
	}

	server.Reload(t, testkit.NATSConf("max_control_line: 16384"))
	server.Connect(t, nats.UserCredentials(operator.CredsFile(natsuser.Bridge)))
	if _, err := os.Stat(operator.CredsFile(natsuser.Administrator)); err == nil {
		t.Error("the script has added an optional user")
	}
}
