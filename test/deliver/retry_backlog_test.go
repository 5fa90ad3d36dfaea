package deliver_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRetrySucceedsOnceOnlyAMovingBacklogIsLeft(t *testing.T) {
	t.Parallel()
	// answering takes 50 ms for each event, and answers with a status from the second of an aggregate on.
	answering := func(status int) behaviour {
		return func(e event, _ *http.Request) int {
			<-time.After(50 * time.Millisecond)
			if e.step == 1 {
				return http.StatusNoContent
			}
			return status
		}
	}
	for name, c := range map[string]struct {
		aggregates, steps, status, code int
		text                            string
	}{
		"the backlog drains":     {1, 500, http.StatusNoContent, 0, "The consumer is working off"},
		"the backlog is refused": {1, 500, http.StatusServiceUnavailable, 3, "499 events are due"},
		"retried events remain":  {500, 1, http.StatusNoContent, 3, "none has failed so far"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSystem(t)
			s.app.behave(http.StatusNoContent, answering(c.status))
			testkit.Exec(t, s.url, inbox.Schema)

			// The first event of each aggregate has used up its attempts.
			testkit.Exec(t, s.url, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, body, error, retry_at)
				SELECT 'shipping', 'app/public.outbox/order/' || a, id, 'outbox.order.' || a, jsonb_build_object('Nats-Msg-Id', ARRAY[id]),
					convert_to(a || ' ' || step, 'UTF8'), CASE WHEN step = 1 THEN 'boom' END, CASE WHEN step > 1 THEN now() END
				FROM generate_series(1, $1::int) AS a, generate_series(1, $2::int) AS step, format('app/public.outbox/%s-%s', a, step) AS id
				ORDER BY step`, c.aggregates, c.steps)
			s.start("--workers", "2")
			s.untilCount(1, "SELECT count(*) FROM tidegate_inbox.active")
			t.Log(s.wantFromConsumers("retry shipping --all --timeout 6s", c.code, c.text))
		})
	}
}
