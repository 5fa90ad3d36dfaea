package condition

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func TestFaultOfNATSIsShownOnceWhateverProblemsItCauses(t *testing.T) {
	const secret = "text of an error"
	problems := func(names ...string) (all []health.Problem) {
		for _, name := range names {
			all = append(all, health.Problem{What: name, Why: secret})
		}
		return all
	}

	for name, b := range map[string]slotmonitor.Bridge{
		"an idle poller": {Ready: true, NATSDown: secret, NATSFault: natsfault.Login},
		"a slot":         {NATSDown: secret, NATSFault: natsfault.ExpiredCertificate, Problems: problems("checkpoint", "nats", "publish")},
		"a start":        {Role: "starting", NATSFault: natsfault.NoHub, Problems: problems("session")},
		"a standby":      {Role: "standby", NATSFault: natsfault.Subject, Problems: problems("setup")},
		"a new table":    {NATSFault: natsfault.Subject, Problems: problems("checkpoint", "permission", "session")},
		"a cluster":      {NATSFault: natsfault.NoQuorum, Problems: problems("checkpoint", "publish")},
	} {
		facts := Facts{Config: &config.Config{}, Bridge: &b}
		title, step := b.NATSFault.Title(), b.NATSFault.Step()
		if all := ByUrgency(&facts); len(all) != 1 || !strings.HasSuffix(all[0].Title, title) || all[0].Next() != step {
			t.Errorf("%s: got %+v", name, all)
		}
		if chat, _ := new(Watch).Check(facts); len(chat) != 1 || !strings.HasSuffix(chat[0].Title, title) || chat[0].Next != step {
			t.Errorf("%s: the chat gets %+v", name, chat)
		}
	}
}

func TestBridgeWithoutAKnownFaultGetsTheGeneralAdvice(t *testing.T) {
	for _, fault := range []natsfault.Fault{"", natsfault.NoAnswer, "of_a_later_release"} {
		b := &slotmonitor.Bridge{NATSDown: "EOF", NATSFault: fault, Problems: []health.Problem{{What: health.ProblemNATS}}}
		if all := ByUrgency(&Facts{Config: &config.Config{}, Bridge: b}); len(all) != 1 || all[0].Next() != restartNATS {
			t.Errorf("%q: got %+v", fault, all)
		}
	}
}

func TestFaultThatWouldStopABridgeIsCuredBeforeItsStart(t *testing.T) {
	all := ByUrgency(&Facts{Config: &config.Config{}, StoredErr: nats.ErrAuthExpired})
	if len(all) != 2 || all[0].Kind != NoBridge || all[1].Title != natsfault.Login.Title() {
		t.Fatalf("got %+v", all)
	}
	if step := all[0].Next(); !strings.HasPrefix(step, natsfault.Login.Step()+". Then start the bridge") {
		t.Errorf("the step is %q", step)
	}
}
