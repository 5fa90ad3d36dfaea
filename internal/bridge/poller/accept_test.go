package poller_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// A poller that starts records the loss too, and ends. tidegate recover plans again if accept.IsOvertaken.
func TestAcceptanceThatAStartingPollerOvertakesCanBeRepeated(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	stop := e.start(pollConfig).stop
	e.wantUnpublished("")
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	if err := e.JS.DeleteStream(t.Context(), "OUTBOX"); err != nil {
		t.Fatal(err)
	}
	e.SetMaxMsgSize(1000)

	planned, err := inprocess.CheckAccept(t, e.load(pollConfig))
	if err != nil {
		t.Fatal(err)
	}
	if e.start(pollConfig).wait() == nil {
		t.Fatal("the poller has not noticed the loss")
	}
	if err := planned.Apply(t.Context()); !accept.IsOvertaken(err) || !strings.Contains(exitcode.Hint(err), "run the command again") {
		t.Fatalf("the error is %v, with the hint %q", err, exitcode.Hint(err))
	}
	inprocess.AcceptAll(t, e.load(pollConfig), "OUTBOX")
}
