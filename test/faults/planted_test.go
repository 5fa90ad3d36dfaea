package faults_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

func TestOracleOfAFaultFails(t *testing.T) {
	s := planted.New(t)
	for name, compare := range map[string]func(*testRun) *audit.Report{
		"whole stream":    nil,
		"forged messages": withoutForged,
		"lost stream":     new(loss).compare,
		"republished": func(tr *testRun) *audit.Report {
			r := &recorder{messages: tr.messages()}
			for i := range r.messages {
				r.messages[i].Sequence = uint64(i + 1)
			}
			tr.System = &env.System{URL: s.URL, Table: s.Table, JS: s.JS}
			stored, _ := tr.Stored()
			tr.RecordDeleted(stored - uint64(len(r.messages)))
			return r.compare(tr)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s.CheckComparison(t, func(t testing.TB) { (&testRun{TB: t, System: s.System}).evaluate(fault{compare: compare}) })
		})
	}
}

func TestOracleOfAFaultExcusesNoMoreThanItsFault(t *testing.T) {
	s, row := planted.New(t), planted.Row
	lostFirst := &loss{lost: []audit.Message{audit.Read(1, "", row(1).Header)}}
	late := []*nats.Msg{row(1), row(2), planted.With(row(3), event.HeaderLate, event.LateParked)}
	for name, c := range map[string]struct {
		fault    fault
		messages []*nats.Msg
		reason   string
	}{
		"late without a cause":      {fault{}, late, "late 1"},
		"late after parking":        {fault{parks: true}, late, ""},
		"not late after parking":    {fault{parks: true}, []*nats.Msg{row(1), row(2), row(3)}, "late 0"},
		"lost with the stream":      {fault{compare: lostFirst.compare}, []*nats.Msg{row(2), row(3)}, ""},
		"lost beside the stream":    {fault{compare: lostFirst.compare}, []*nats.Msg{row(3)}, "missing 1,"},
		"lost with the bucket":      {fault{compare: (&deletedBucket{lost: 1}).compare}, []*nats.Msg{row(2), row(3)}, ""},
		"lost beside the bucket":    {fault{compare: (&deletedBucket{lost: 1}).compare}, []*nats.Msg{row(3)}, "missing 1,"},
		"nothing written":           {fault{compare: func(*testRun) *audit.Report { return &audit.Report{} }}, nil, "the test proved nothing"},
		"a gap in what is recorded": {fault{compare: (&recorder{messages: []audit.Message{{Sequence: 2}}}).compare}, nil, "record number 1 is of message 2"},
	} {
		t.Run(name, func(t *testing.T) {
			s.Store(t, env.Stream, c.messages...)
			testkit.CheckOracle(t, c.reason, func(t testing.TB) { (&testRun{TB: t, System: s.System}).evaluate(c.fault) })
		})
	}
}

func TestOracleOfAdviceFails(t *testing.T) {
	for _, c := range []struct {
		code           int
		output, reason string
	}{
		{exitFound, "fail nats-connect\nNext: start NATS", ""},
		{0, "fail nats-connect", "ends with 0, want 3"},
		{exitFound, "fail nats-connect\nNext: tidegate doctor", "leads back to itself"},
		{exitFound, "ok nats-connect\nfail slot", "does not see"},
	} {
		s := &env.System{Program: testkit.Printing(t, c.code, c.output)}
		testkit.CheckOracle(t, c.reason, func(t testing.TB) { (&testRun{TB: t, System: s}).followToCause("tidegate doctor", "nats-connect") })
	}
}

// A bridge that stores nothing and looks healthy is what a silent outage would show.
func TestOracleOfSilenceFails(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{})
	bridge := s.Start(t)
	tr := &testRun{TB: t, System: s, bridge: bridge}
	testkit.Eventually(t, patience, func() bool { _, level := tr.signals(bridge); return level == "OK" }, "status says OK")
	testkit.CheckOracle(t, "every instance says that they are not", func(t testing.TB) {
		(&testRun{TB: t, System: s, bridge: bridge}).awaitAlarm(300 * time.Millisecond)
	})
	env.Stop(t, bridge)
	tr.awaitAlarm(patience)
}

// The bridge passes over a row that an update brings into its filter, and its verification reports that row.
func TestOracleOfFalseAlarmsFails(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: strings.Replace(env.Config, "stream: OUTBOX}]", "stream: OUTBOX, only: {aggregate_type: [order]}}]", 1)})
	testkit.CheckOracle(t, "raised a false alarm", func(t testing.TB) {
		bridge := s.Start(t)
		awaitVerification := func(text string) {
			testkit.Eventually(t, patience, func() bool {
				_, page := bridge.Get(t, "/status")
				_, verified, _ := strings.Cut(page, `"verified"`)
				return strings.Contains(verified, text)
			}, "the verification shows %s", text)
		}
		awaitVerification(`"since"`)
		testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('hidden', 'a', 'made'), ('order', 'b', 'made');
			COMMIT; UPDATE outbox SET aggregate_type = 'order'`)
		testkit.Eventually(t, patience, func() bool { return bridge.Metric(t, "tidegate_unsent_rows", `reason="missing"`) == 1 }, "the row is called missing")
		env.Stop(t, bridge)
	})
}
