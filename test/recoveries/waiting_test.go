package recoveries_test

import (
	"net/http"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// A NATS with a wrong encryption key looks empty, and discards its files if a stream of the same name is created.
func TestPollerWaitsBesideAnEmptyNATS(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		mode    env.Mode
		returns bool
	}{
		"data-returns":             {mode: env.Delete, returns: true},
		"recovered-with-marks":     {mode: env.Mark},
		"recovered-with-deletions": {mode: env.Delete},
	} {
		t.Run(name, func(t *testing.T) {
			if c.mode != env.Mark {
				testkit.Long(t)
			}
			t.Parallel()
			plain := func(v *variant) { *v = variant{mode: c.mode, replicas: 1, leastRights: true} }
			s := newSystem(t, history{name: name, kind: "poll", fix: plain}, 1)
			defer s.close()
			s.startActive()
			s.write(s.main, 3, ordinary)
			s.awaitPublished()
			backup := s.NATS.Backup(s)
			wipeNATS(s)
			s.write(s.main, 1, ordinary)
			s.awaitLog(0, "encryption key")
			if s.isReady() {
				s.Error("the bridge is ready")
			}
			for stream := range s.JS.StreamNames(s.Context()).Name() {
				s.Errorf("the bridge has created %s", stream)
			}

			if c.returns {
				s.NATS.Restore(s, backup)
				s.reconnect()
			} else if p := s.recoverAsPrinted(); c.mode == env.Delete && len(p.Lost) == 0 {
				s.Error("recover announces no loss")
			}
			s.awaitPublished()
			if c.returns || c.mode == env.Mark {
				s.wantEachOnce()
			}
			s.wantNothingToDo()
			if s.bridges.exits() > 0 {
				s.Error("the bridge has ended")
			}
		})
	}
}

func (s *system) isReady() bool {
	request, err := http.NewRequestWithContext(s.Context(), http.MethodGet, "http://"+s.Env[listenEnv]+"/readyz", http.NoBody)
	s.must(err)
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	s.must(response.Body.Close())
	return response.StatusCode == http.StatusOK
}
