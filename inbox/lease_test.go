package inbox

import (
	"errors"
	"testing"
)

func TestInstanceWithoutTheLeaseFinishesNothing(t *testing.T) {
	t.Parallel()
	v := newServers(t)
	for _, way := range []string{singly, inBatches, byRequest} {
		for cause, change := range map[string]string{"takeover": "holder = gen_random_uuid()", "restart": "server = 'epoch'"} {
			t.Run(way+" after a "+cause, func(t *testing.T) {
				s := v.activate(t, way, Config{})
				s.parkDue("ta1")
				s.update("active SET " + change)
				s.update("reader SET " + change)

				s.add("tb2", "tb3")
				if err := s.finishLanes(); !errors.Is(err, errTakenOver) || s.queue.position().seq != 1 {
					t.Errorf("the position is %v after the error %v", s.queue.position(), err)
				}
				if err := s.heartbeat(t.Context(), s.store); !errors.Is(err, errTakenOver) {
					t.Errorf("the renewal ended with %v", err)
				}
				s.wantApplied()
				s.wantRows("processed", "count(*) = 1")
				s.wantRows("parked", "count(*) = 1")
			})
		}
	}
}
