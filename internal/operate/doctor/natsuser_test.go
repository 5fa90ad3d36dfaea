package doctor_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// newJWTSetup returns a set-up in operator mode. prepare is a script that adds the user, whose .creds file is then copied.
func newJWTSetup(t *testing.T, name, user, prepare string) *setup {
	t.Helper()
	operator := testkit.NewNATSOperator(t)
	operator.Script(t, prepare)
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t, testkit.NATSTrusts(t, operator)), name, pg.PlainDatabase(t))
	s.nsc = operator

	creds := filepath.Join(t.TempDir(), "the user's.creds")
	operator.NSC(t, "generate", "creds", "--name", user, "--output-file", creds)
	s.set("nats.creds_file", creds)
	operator.NSC(t, "edit", "operator", "--account-jwt-server-url", s.nats.BareURL())
	operator.NSC(t, "select", "account", "SYS") // a fix must name its account
	return s
}

func TestFixesForAJWTUserAreCommandsOfNSC(t *testing.T) {
	refused := func(seen string) expected { return expected{check: "nats-permissions", level: doctor.Fail, seen: seen} }
	for name, c := range map[string]struct {
		user, prepare string
		want          expected
	}{
		"lacking": {
			"tidegate", `nsc add user tidegate --allow-pub '$JS.API.>,$SYS.REQ.USER.INFO'`,
			refused("user tidegate may not publish lacking.*.*"),
		},
		"denied": {
			"our bridge", `nsc add user 'our bridge' --deny-pub 'denied.*.*,own.rule'`,
			refused("user our bridge may not publish denied.*.*"),
		},
		"partly": {
			"tidegate", `nsc add user tidegate --deny-pub 'partly.secret.>'`,
			refused("may not publish partly.*.*"),
		},
		"defaults": {
			"tidegate", `nsc add user tidegate; nsc edit account --deny-pub 'defaults.>'`,
			refused("may not publish defaults.*.*"),
		},
		"untold": {
			"tidegate", `nsc add user tidegate --allow-pub 'untold.>'`,
			refused("$JS.API."),
		},
		"disabled": {
			"tidegate", `nsc add user tidegate; nsc edit account --js-disable`,
			expected{check: "nats-jetstream", level: doctor.Fail, seen: "switched off for its NATS account"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newJWTSetup(t, name, c.user, c.prepare)
			if fix := s.find(s.runDoctor(), c.want).Fix; slices.ContainsFunc(fix, func(step doctor.Step) bool { return step.Kind == doctor.NATSConf }) {
				t.Fatalf("the fix has a part of a server's file: %v", fix)
			}
			s.checkFix(c.want)
		})
	}
}

func TestUnrestrictedJWTUserIsPointedToTheScriptForNSC(t *testing.T) {
	t.Parallel()
	s := newJWTSetup(t, "unrestricted", "tidegate", "nsc add user tidegate")
	warning := s.find(s.runDoctor(), expected{check: "nats-login", level: doctor.Warn, seen: "user tidegate may publish to every subject"})
	if got := warning.Fix[0].Text; got != "tidegate init --nats --format nsc" {
		t.Errorf("the fix is %q", got)
	}
}

// TestScopedSigningKeyGetsNoCommandToCopy has a key that also signs a consumer.
func TestScopedSigningKeyGetsNoCommandToCopy(t *testing.T) {
	t.Parallel()
	s := newJWTSetup(t, "scoped", "tidegate", `
		nsc edit signing-key --sk generate --role shared --allow-pub '$JS.API.>,$SYS.REQ.USER.INFO'
		nsc add user tidegate -K shared
		nsc add user tidegate_consumer -K shared`)

	want := expected{check: "nats-permissions", level: doctor.Fail, seen: "may not publish scoped.*.*"}
	for _, step := range s.find(s.runDoctor(), want).Fix {
		if step.Kind != doctor.Do {
			t.Errorf("this would let the consumer publish: %s", step)
		}
	}

	want.byHand = func(s *setup) {
		need, err := grants.NATS(s.load())
		if err != nil {
			s.Fatal(err)
		}
		s.nsc.NSC(s, "select", "account", testkit.OperatorAccount)
		s.nsc.Script(s, "nsc delete user tidegate_consumer --revoke\nnsc edit signing-key --sk shared "+strings.Join(need.NSCFlags(), " ")+"\nnsc push")
	}
	s.checkFix(want)
}

// TestOperatorAndConsumerAreKnownByTheNamesInTheirJWTs lets them read all replies, so that nothing else tells them from the bridge.
func TestOperatorAndConsumerAreKnownByTheNamesInTheirJWTs(t *testing.T) {
	for _, user := range []string{"tidegate_operator", "tidegate_consumer"} {
		t.Run(user, func(t *testing.T) {
			t.Parallel()
			s := newJWTSetup(t, user, user, "nsc add user "+user+` --allow-pub '$JS.API.>,$SYS.REQ.USER.INFO'`)
			s.find(s.runDoctor(), expected{check: "nats-permissions", level: doctor.Unknown, seen: "this is not the bridge's user"})
		})
	}
}
