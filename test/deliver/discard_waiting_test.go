package deliver_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// wantFromConsumers runs a subcommand of tidegate consumers, checks its exit code and a part of its output, and returns all of that.
func (s *system) wantFromConsumers(command string, code int, text string) string {
	s.t.Helper()
	p := s.consumers(strings.Fields(command)...)
	if got := p.Wait(s.t, patience); got != code || !strings.Contains(p.Log(), text) {
		s.t.Errorf("%s has ended with %d, want %d and %q:\n%s", command, got, code, text, p.Log())
	}
	return p.Log()
}

func TestWaitingEventIsShownAndDiscardedOnlyByName(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	s.start().Kill(t)

	// Number 1 has failed, and 2 to 25 are the first of their aggregates. 26 waits behind 1, and 27 behind 2.
	testkit.Exec(t, s.url, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, body, error)
		SELECT 'shipping', 'app/public.outbox/order/' || n % 25, 'app/public.outbox/e' || n, 's', '{}', 'payload', CASE n WHEN 1 THEN 'boom' END
		FROM generate_series(1, 27) AS n`)

	list := s.wantFromConsumers("show shipping", 0, "4 newer ones are not listed")
	if !strings.Contains(list, "outbox/e21") || strings.Contains(list, "outbox/e22") {
		t.Errorf("want the 20 oldest:\n%s", list)
	}
	if list := s.wantFromConsumers("show shipping --json", 0, "boom"); strings.Count(list, "msg_id") != 1 {
		t.Errorf("want only the failed event:\n%s", list)
	}
	s.wantFromConsumers("show shipping 2", 0, "1 later event of its aggregate; it has not failed")
	s.wantFromConsumers("show shipping e25 --json", 0, `"not_failed": true`)

	s.wantFromConsumers("retry shipping 2", 2, "has not failed")
	s.wantFromConsumers("discard shipping 2", 2, "has not failed")
	s.wantFromConsumers("discard shipping 26 --yes", 2, "nothing was changed")

	s.wantFromConsumers("discard shipping --all --yes", 0, "Discarded 1 event")
	s.wantFromConsumers("discard shipping --all --yes", 0, "No event of shipping has failed")
	s.wantFromConsumers("show shipping", 0, "5 newer ones are not listed")
	s.wantFromConsumers("discard shipping 2 e25 --yes", 0, "Discarded 2 events")
	if s.count(parkedRows) != 24 || s.count(parkedRows+" WHERE id IN (1, 2, 25)") != 0 {
		t.Error("other events were discarded")
	}
}
