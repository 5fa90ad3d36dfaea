package deliver_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestForgetNamesAlertsOnlyIfTheBridgeDoesNotSeeTheConsumer(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	for _, flags := range []string{"", "--inbox-url " + s.url} {
		addRetired(t, s.url)
		if out := s.wantFromConsumers("forget retired --yes "+flags, 0, "Forgot"); strings.Contains(out, "silence") {
			t.Errorf("no alert will come, but forget says:\n%s", out)
		}
	}

	own := testkit.SharedPostgres(t).PlainDatabase(t)
	addRetired(t, own)
	s.wantFromConsumers("forget retired --yes --json --inbox-url "+own, 0, "TidegateUnreadEventsExpiring")
	addRetired(t, own)
	out := s.wantFromConsumers("forget retired --yes --inbox-url "+own, 0, `'consumer="retired"' 'stream="OUTBOX"'`)

	silence := regexp.MustCompile(`silence add --duration=(\w+) .*alertname=~"(.*?)"`).FindStringSubmatch(out)
	rules, err := os.ReadFile("../../deploy/prometheus/tidegate.rules.yml")
	if silence == nil || err != nil {
		t.Fatalf("no silence, or no rules (%v):\n%s", err, out)
	}
	if !strings.Contains(string(rules), "tidegate_inbox_read_until_timestamp_seconds["+silence[1]+"]") {
		t.Errorf("the rules do not remember a consumer for %s", silence[1])
	}
	for alert := range strings.SplitSeq(silence[2], "|") {
		if !strings.Contains(string(rules), "alert: "+alert+"\n") {
			t.Errorf("the rules have no alert %s", alert)
		}
	}
}
