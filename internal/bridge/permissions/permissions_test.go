package permissions

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestOnlyAPatternThatIsDeniedAsAWholeIsReportedWithoutARow(t *testing.T) {
	for _, c := range []struct {
		grant publish.Grant
		want  bool
	}{
		{publish.Grant{Everything: true}, false},
		{publish.Grant{Everything: true, Deny: []string{"outbox.secret.*"}}, false},
		{publish.Grant{Everything: true, Deny: []string{"other", "outbox.>"}}, true},
		{publish.Grant{Allow: []string{"other", "outbox.order.*"}}, false},
		{publish.Grant{Allow: []string{"other"}}, true},
		{publish.Grant{Allow: []string{">"}, Deny: []string{"outbox.*.*"}}, true},
		{publish.Grant{Allow: []string{"outbox.order.>"}, Deny: []string{"*.order.*"}}, true},
	} {
		if got := DeniesAll(c.grant, "outbox.*.*"); got != c.want {
			t.Errorf("%+v: got %t", c.grant, got)
		}
	}
}

func TestARefusalIsReportedUntilItHasEnded(t *testing.T) {
	const subject = `outbox.secret."ä\`
	const oneOfMany = "outbox.*.* (one of these subjects; the log names it)"
	denying := func(pattern string) *publish.Grant { return &publish.Grant{Everything: true, Deny: []string{pattern}} }
	for _, c := range []struct {
		name         string
		grant        *publish.Grant
		sessionFails bool
		standsBy     bool
		after        time.Duration
		want         string
	}{
		{name: "still denied, soon after", grant: denying("outbox.secret.>"), want: oneOfMany},
		{name: "still denied, and sessions fail", grant: denying("outbox.secret.>"), sessionFails: true, after: time.Hour, want: oneOfMany},
		{name: "still denied, but the row was corrected", grant: denying("outbox.secret.>"), after: calmFor},
		{name: "still denied to a standby", grant: denying("outbox.secret.>"), standsBy: true, after: time.Hour, want: oneOfMany},
		{name: "still not allowed", grant: &publish.Grant{Allow: []string{"outbox.order.*"}}, standsBy: true, after: time.Hour, want: oneOfMany},
		{name: "all denied", grant: denying("outbox.>"), want: "outbox.*.*"},
		{name: "allowed", grant: denying("outbox.other.>")},
		{name: "not told, soon after", want: oneOfMany},
		{name: "not told, and sessions fail", sessionFails: true, after: time.Hour, want: oneOfMany},
		{name: "not told, and sessions work", after: calmFor},
	} {
		h := health.NewHealth(0)
		w := NewWatcher(h, slog.New(slog.DiscardHandler))
		w.needs, w.patterns = []need{{"outbox.*.*"}}, patterns{"outbox.*.*"}
		w.Refused(fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, subject))
		h.Prove() // other rows make progress
		if c.sessionFails {
			h.Report(health.ProblemSession, "PostgreSQL is down")
		}
		if c.standsBy {
			h.SetRole(health.RoleStandby, "another")
		}

		w.judge(c.grant, w.calmSince.Add(c.after))
		got := ""
		for _, p := range h.Readiness().Problems {
			if p.What == health.ProblemPermission {
				_, got, _ = strings.Cut(p.Why, "may not publish to ")
			}
		}
		if got != c.want {
			t.Errorf("%s: reported %q, want %q", c.name, got, c.want)
		}
	}
}

func TestARefusedRequestThatIsNotMadeAgainIsForgotten(t *testing.T) {
	h := health.NewHealth(0)
	w := NewWatcher(h, slog.New(slog.DiscardHandler))
	w.needs = []need{{"outbox.*.*"}}
	w.Refused(fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, "$JS.API.STREAM.UPDATE.OUTBOX"))

	for _, after := range []time.Duration{0, calmFor} {
		w.judge(&publish.Grant{Allow: []string{"outbox.>"}}, w.calmSince.Add(after))
		if got := h.Reported(health.ProblemPermission); got != (after < calmFor) {
			t.Errorf("after %v, it is reported: %t", after, got)
		}
	}
}

func TestARefusedInstanceLogsInAgainLessAndLessOften(t *testing.T) {
	var logins Logins
	var due []int
	for second := range 130 {
		refused := second != 100
		if logins.Due(refused, time.Unix(int64(second), 0)) {
			due = append(due, second)
		}
	}
	if want := []int{2, 6, 14, 30, 60, 90, 103, 107, 115}; !slices.Equal(due, want) {
		t.Errorf("logins after %v seconds, want %v", due, want)
	}
}

func TestConcealedErrorNamesThePatternOfARowAndTheSubjectOfARequest(t *testing.T) {
	w := NewWatcher(health.NewHealth(0), slog.New(slog.DiscardHandler))
	w.patterns = patterns{"geo.>", "outbox.*.*"}
	for subject, want := range map[string]string{
		`outbox.user."ada\`: "outbox.*.*", "other.ada": "a subject", "$JS.API.STREAM.INFO.OUTBOX": "$JS.API.STREAM.INFO.OUTBOX",
	} {
		for _, err := range []error{
			fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, subject),
			fmt.Errorf("publish: %w", &publish.NotCoveredError{Stream: "OUTBOX", Subject: subject}),
		} {
			if got := w.Conceal(err); !errors.Is(got, err) || !strings.Contains(got.Error(), want) || strings.Contains(got.Error(), "ada") {
				t.Errorf("%q becomes %q, want %s", err, got, want)
			}
		}
	}
}

func TestOnlyAnAcknowledgedEventProvesAMapping(t *testing.T) {
	grant := publish.Grant{Allow: []string{"prod.>"}}
	refuse := func(w *Watcher, subject string) {
		w.Refused(fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, subject))
	}
	began := time.Now()
	later := began.Add(time.Second)
	for name, c := range map[string]struct {
		then func(*Watcher)
		want string
	}{
		"no event":                        {func(*Watcher) {}, "events.a.*"},
		"an event of earlier permissions": {func(w *Watcher) { w.Acknowledged("events.a.1", began.Add(-time.Second)) }, "events.a.*"},
		"an event of one listed subject":  {func(w *Watcher) { w.Acknowledged("events.a.1", later) }, "other.*"},
		"an event of each":                {func(w *Watcher) { w.Acknowledged("events.a.1", later); w.Acknowledged("other.1", later) }, ""},
		"the mapping is removed":          {func(w *Watcher) { w.Acknowledged("events.a.1", later); refuse(w, "events.a.2") }, "events.a.*"},
		"a neighbour is refused":          {func(w *Watcher) { refuse(w, "events.b.1"); w.Acknowledged("events.a.1", later) }, "events.b.*"},
		"the permissions change": {func(w *Watcher) {
			w.Acknowledged("events.a.1", later)
			w.beginTrial(publish.Grant{Allow: []string{"none"}}, later)
		}, "events.a.*"},
	} {
		w := NewWatcher(health.NewHealth(0), slog.New(slog.DiscardHandler))
		w.needs, w.listed = []need{{"events.a.*"}, {"events.b.*"}, {"other.*"}}, []string{"events.>", "other.>", "prod.>"}
		w.beginTrial(grant, began)
		c.then(w)
		if got := w.deniedNeed(grant); got != c.want {
			t.Errorf("%s: %q is denied, want %q", name, got, c.want)
		}
	}
}

func TestAQuietNeighbourOfAMappedSubjectIsNeverGreen(t *testing.T) {
	grant := publish.Grant{Allow: []string{"prod.>"}}
	began := time.Now()
	h := health.NewHealth(0)
	h.Prove()
	w := NewWatcher(h, slog.New(slog.DiscardHandler))
	w.needs, w.listed = []need{{"events.a.*"}, {"events.b.*"}}, []string{"events.>", "prod.>"}
	w.beginTrial(grant, began)

	w.Acknowledged("events.a.1", began.Add(time.Second))
	w.judge(&grant, began)
	got := h.Readiness()
	if !got.Ready || len(got.Degraded) != 1 || !strings.Contains(got.Degraded[0].Why, "publish to events.b.*,") {
		t.Errorf("before its first event: got %+v, want a ready bridge that names events.b.*", got)
	}

	w.Acknowledged("events.b.1", began.Add(time.Second))
	w.judge(&grant, began)
	if got := h.Readiness(); !got.Ready || len(got.Degraded) != 0 {
		t.Errorf("after its first event: got %+v, want no problem", got)
	}
}
