package doctor_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestProposedFixesResolveMissingTiers(t *testing.T) {
	t.Parallel()
	operator := testkit.NewNATSOperator(t, "--js-tier=3", "--js-disk-storage=1g")
	operator.NSC(t, "edit", "account", "--js-tier=1", "--js-disk-storage=1g")
	server := testkit.StartNATSCluster(t, testkit.NATSTrusts(t, operator)).Servers[0]
	server.Stream(t, jetstream.StreamConfig{Name: "SINGLE", Subjects: []string{"single.>"}})
	server.Stream(t, jetstream.StreamConfig{Name: "TRIPLE", Subjects: []string{"triple.>"}, Replicas: 3})
	operator.NSC(t, "edit", "account", "--rm-js-tier=1")
	operator.Push(t, server)

	pg := testkit.SharedPostgres(t)
	database := pg.PlainDatabase(t)
	for _, tc := range []struct {
		name, source string
		replicas     int
		object       string
	}{
		{"a new stream", "fresh", 1, "FRESH"},
		{"a new stream whose replicas are chosen", "chosen", 0, ""},
		{"the buckets take the replicas of the stream", "triple", 1, ""},
		{"the tier of a stream was removed", "single", 3, "SINGLE"},
		{"the buckets would get more replicas than the stream has", "triple", 5, "KV_tidegate"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSetup(t, pg, server, tc.source, database)
			defer s.exec("DROP SCHEMA " + tc.source + " CASCADE")
			s.set("nats.creds_file", operator.OwnCredsFile())
			if tc.replicas > 0 {
				s.set("streams[0].replicas", tc.replicas)
			}
			if tc.object != "" {
				s.checkFix(expected{check: "account-limits", object: tc.object, level: doctor.Fail, seen: "allows no streams with replicas"})
				return
			}

			for _, f := range s.runDoctor() {
				if f.Level == doctor.Fail {
					t.Errorf("%s %s fails: %s", f.Check, f.Object, f.Seen)
				}
			}
		})
	}
}

// TestOneServerIsNotToldToReplicate checks the account in which no number of replicas works. The printed command must add the tier.
func TestOneServerIsNotToldToReplicate(t *testing.T) {
	t.Parallel()
	operator := testkit.NewNATSOperator(t, "--js-tier=3", "--js-disk-storage=1g")
	pg, server := testkit.SharedPostgres(t), testkit.NATS(t, testkit.NATSTrusts(t, operator))
	s := newSetup(t, pg, server, "alone", pg.PlainDatabase(t))
	s.set("nats.creds_file", operator.OwnCredsFile())

	want := expected{check: "account-limits", object: "ALONE", level: doctor.Fail, seen: "allows no streams with replicas: 1"}
	_, command, _ := strings.Cut(s.find(s.runDoctor(), want).Fix[0].Text, ": ")
	want.byHand = func(*setup) {
		operator.Script(t, strings.Replace(strings.TrimSuffix(command, ", and nsc push"), "SIZE", "1g", 1))
		operator.Push(t, server)
	}
	s.checkFix(want)
}
