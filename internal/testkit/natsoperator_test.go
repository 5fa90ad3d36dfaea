package testkit_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestServerInOperatorModeFollowsThePushedAccount(t *testing.T) {
	t.Parallel()
	operator := testkit.NewNATSOperator(t)
	server := testkit.NATS(t, testkit.NATSTrusts(t, operator))
	if _, err := server.JetStream(t).AccountInfo(t.Context()); err != nil {
		t.Fatal(err)
	}

	logIn := func() error {
		conn, err := nats.Connect(server.URL(), nats.UserCredentials(operator.CredsFile("late")), nats.Timeout(time.Minute))
		conn.Close()
		return err
	}
	operator.Script(t, "nsc add user --name late")
	if err := logIn(); err != nil {
		t.Fatalf("a new user is refused: %v", err)
	}

	operator.NSC(t, "revocations", "add-user", "--name", "late")
	operator.Push(t, server)
	if err := logIn(); !errors.Is(err, nats.ErrAuthorization) {
		t.Fatalf("a revoked user gets %v", err)
	}
}
